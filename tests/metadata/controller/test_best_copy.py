"""After unclean stops the replicas' logs are compared, and the best log is elected."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from metadata.controller.commands.all_commands import (
    BrokerHeartbeat,
    ElectionType,
    ElectLeaders,
    RequestedPartition,
    ShortenedLog,
    UnregisterBroker,
)
from metadata.controller.decision import TopicRules
from metadata.controller.partitions.best_copy import BRIEF_WAIT, best_log
from metadata.controller.partitions.election import Change, change_partition
from metadata.controller.partitions.former_isr import Brokers
from metadata.image import PartitionImage
from metadata.levels import CLUSTER_VERSION, Level
from metadata.log_ends import EpochStart, LogEnd
from metadata.partition_records import NO_TOPIC
from metadata.records import NO_LEADER, FeatureLevelRecord

TIMEOUT = 300.0


def log_of(epochs: str, committed: int = 0) -> LogEnd:
    """A log with one record for each digit, which is the record's leader epoch."""
    starts = (EpochStart(int(each), epochs.index(each)) for each in sorted(set(epochs), reverse=True))
    return LogEnd(NO_TOPIC, 0, 0, len(epochs), committed, tuple(starts))


def all_die(cluster, min_isr: int, **configs: str) -> None:
    """Broker 3 leads last."""
    cluster.has_equal_logs = False
    cluster.create("t", (1, 2, 3), min_insync_replicas=str(min_isr), **configs)
    cluster.fence(1, 2, 3)


def report(cluster, broker: int, epochs: str, *, waited: float = 0.0, is_older_copy: bool = False) -> int:
    """Send a heartbeat with the broker's log of t-0, and return the partition's leader."""
    topic_id = cluster.image.topics.by_name["t"].topic_id
    epoch = cluster.partition().leader_epoch
    log = log_of(epochs)._replace(topic_id=topic_id, leader_epoch=epoch, waited=waited)
    offset = cluster.image.offset
    cluster.ask(
        BrokerHeartbeat(broker, cluster.epochs[broker], offset, log_ends=(log,), is_older_copy=is_older_copy)
    )
    return cluster.partition().leader


def start(cluster, *brokers: int) -> None:
    cluster.now += 60
    for broker in brokers:
        cluster.register(broker)


@pytest.mark.parametrize("min_isr", [1, 2, 3])
@pytest.mark.parametrize("order", [(1, 2, 3), (3, 2, 1), (2, 3, 1)])
def test_a_short_copy_of_the_last_leader_loses_against_complete_copies(cluster, min_isr, order):
    all_die(cluster, min_isr)
    start(cluster, *order)
    logs = {1: "00011", 2: "00011", 3: "00"}
    assert [report(cluster, each, logs[each]) for each in order] == [NO_LEADER, NO_LEADER, 2]


@pytest.mark.parametrize(
    ("logs", "eligible", "leader"),
    [
        ({3: log_of("000"), 2: log_of("000")}, (3,), 3),
        ({3: log_of("0000"), 2: log_of("001")}, (2, 3), 2),
        ({3: log_of("000"), 2: log_of("001", committed=2)}, (3,), 3),
        ({3: log_of("0000"), 2: log_of("001", committed=3)}, (3,), 2),
        ({3: log_of(""), 2: log_of("1")}, (3,), 2),
        ({3: LogEnd(NO_TOPIC, 0, 0, 9, 9), 2: log_of("11", committed=2)}, (2, 3), 3),
    ],
    ids=["tie", "epoch first", "deposed leader", "committed branch", "empty", "emptied by retention"],
)
def test_which_log_is_best(logs, eligible, leader):
    assert best_log(PartitionImage((1, 2, 3), (), NO_LEADER, 5, 5, unclean_elr=eligible), logs) == leader


@given(st.lists(st.sampled_from("0123")), st.lists(st.integers(0, 20), min_size=3, max_size=3), st.data())
def test_the_longest_of_several_prefixes_wins_whatever_the_ranks(records, lengths, data):
    history = "".join(sorted(records))
    logs = {broker: log_of(history[:length]) for broker, length in enumerate(lengths)}
    eligible = tuple(data.draw(st.sets(st.sampled_from((0, 1, 2)))))
    leader = best_log(PartitionImage((0, 1, 2), (), NO_LEADER, 5, 5, unclean_elr=eligible), logs)
    assert logs[leader].end_offset == max(each.end_offset for each in logs.values())


def test_a_report_of_an_earlier_leader_epoch_does_not_count(cluster):
    """Broker 2 has copied further records since its delayed heartbeat."""
    all_die(cluster, 1)
    start(cluster, 1, 2, 3)
    topic_id = cluster.image.topics.by_name["t"].topic_id
    epoch = cluster.partition().leader_epoch
    delayed = log_of("0")._replace(topic_id=topic_id, leader_epoch=epoch - 1)
    cluster.ask(BrokerHeartbeat(2, cluster.epochs[2], cluster.image.offset, log_ends=(delayed,)))
    assert [report(cluster, 1, "00"), report(cluster, 3, "00")] == [NO_LEADER, NO_LEADER]
    assert report(cluster, 2, "00011") == 2


@pytest.mark.parametrize(("intact", "leader"), [("0000", 2), ("0", 3)])
def test_a_shortened_log_waits_for_an_intact_log_and_beats_only_a_shorter_one(cluster, intact, leader):
    all_die(cluster, 1)
    start(cluster, 3)
    shortened = (ShortenedLog(cluster.image.topics.by_name["t"].topic_id, 0, False),)
    cluster.ask(BrokerHeartbeat(3, cluster.epochs[3], cluster.image.offset, shortened_logs=shortened))
    assert report(cluster, 3, "00", waited=TIMEOUT - 1) == NO_LEADER
    cluster.register(2)
    assert report(cluster, 2, intact, waited=TIMEOUT) == leader


def test_a_stale_replica_that_is_down_is_awaited_briefly_also_across_a_failover(cluster):
    all_die(cluster, 1)
    start(cluster, 2, 3)
    report(cluster, 2, "00")
    assert report(cluster, 3, "00", waited=BRIEF_WAIT - 1) == NO_LEADER
    cluster.take_over()
    report(cluster, 2, "00")
    assert report(cluster, 3, "00", waited=BRIEF_WAIT) == 3


def test_the_last_but_one_member_is_awaited_because_the_last_may_never_have_synced(cluster):
    """Broker 2 has lost its power, but is still in the ISR when broker 1 stops."""
    cluster.has_equal_logs = False
    cluster.create("t", (1, 2))
    cluster.fence(1)
    start(cluster, 2)
    assert report(cluster, 2, "0", waited=TIMEOUT - 1) == NO_LEADER
    cluster.register(1)
    assert report(cluster, 1, "000") == 1


@pytest.mark.parametrize("reason", ["starting", "eligible", "older copy"])
def test_a_replica_that_may_well_have_the_best_log_is_awaited_until_the_timeout(cluster, reason):
    all_die(cluster, 3 if reason == "eligible" else 1)
    if reason == "eligible":
        start(cluster, 1)  # and dies again
    start(cluster, 2, 3, *[1] * (reason == "starting"))
    report(cluster, 2, "00")  # it is awaited in any case
    is_older_copy = reason == "older copy"
    assert report(cluster, 3, "00", waited=TIMEOUT - 1, is_older_copy=is_older_copy) == NO_LEADER
    assert report(cluster, 3, "00", waited=TIMEOUT, is_older_copy=is_older_copy) == 3


def test_no_wait_ends_without_the_replica_that_was_in_sync_last(cluster):
    all_die(cluster, 1)
    start(cluster, 3)  # and dies again
    start(cluster, 1, 2)
    assert [report(cluster, each, "00", waited=2 * TIMEOUT) for each in (1, 2)] == [NO_LEADER, NO_LEADER]


@pytest.mark.parametrize(("early", "late"), [(2, 3), (3, 2)])
def test_replicas_that_were_never_in_sync_are_all_awaited_when_the_last_copy_is_lost(cluster, early, late):
    cluster.has_equal_logs = False
    cluster.fence(2, 3)
    cluster.create("t", (1, 2, 3))
    cluster.fence(1)
    cluster.now += 60
    cluster.epochs[1] = cluster.ask(replace(cluster.registration(1), logs=(b"",))).broker_epoch
    cluster.heartbeat(1)
    start(cluster, early)
    for broker, epochs in ((1, ""), (early, "0")):
        assert report(cluster, broker, epochs, waited=2 * TIMEOUT) == NO_LEADER
    cluster.register(late)
    assert report(cluster, late, "000") == late


def test_an_unregistered_replica_is_not_awaited(cluster):
    all_die(cluster, 2)
    start(cluster, 1, 3)
    cluster.ask(UnregisterBroker(2))
    assert [report(cluster, each, "00") for each in (1, 3)] == [NO_LEADER, 3]


def test_the_report_of_an_earlier_process_does_not_count(cluster):
    all_die(cluster, 1)
    start(cluster, 2, 3)
    report(cluster, 2, "0000")
    start(cluster, 2)
    cluster.heartbeat(2)
    start(cluster, 1)
    assert [report(cluster, *each) for each in ((1, "0"), (3, "00"), (2, "0"))] == [NO_LEADER, NO_LEADER, 3]


def test_the_only_replica_waits_for_nothing(cluster):
    cluster.has_equal_logs = False
    cluster.create("t", (1,))
    start(cluster, 1)
    cluster.heartbeat(1)
    assert cluster.partition().leader == 1


def test_below_its_level_a_cluster_elects_by_rank_because_older_brokers_report_nothing(cluster):
    cluster.inherit(FeatureLevelRecord(CLUSTER_VERSION, Level.QUEUES))
    all_die(cluster, 2)
    start(cluster, 1, 2, 3)
    assert [report(cluster, 2, "0000"), report(cluster, 3, "00")] == [NO_LEADER, 3]


def test_an_operator_gets_the_best_live_log(cluster):
    all_die(cluster, 1)
    start(cluster, 1, 2)
    assert [report(cluster, 1, "000"), report(cluster, 2, "0")] == [NO_LEADER, NO_LEADER]
    cluster.ask(ElectLeaders(ElectionType.UNCLEAN, (RequestedPartition("t", 0),)))
    assert cluster.partition().leader == 1


def test_a_topic_that_allows_unclean_elections_gets_the_best_live_log(cluster):
    cluster.has_equal_logs = False
    cluster.create("t", (1, 2, 3), unclean_leader_election_enable="true")
    start(cluster, 1, 2)
    for broker in (1, 2):
        cluster.heartbeat(broker)
    cluster.fence(3)
    assert [report(cluster, 2, "0"), report(cluster, 1, "000")] == [NO_LEADER, 1]


def test_a_marker_from_before_the_last_start_proves_an_older_copy(cluster):
    first = cluster.epochs[1]
    replies = []
    for previous in (first, first, -1):
        cluster.fence(1)
        cluster.now += 60
        replies.append(cluster.ask(cluster.registration(1, previous=previous)))
        cluster.epochs[1] = replies[-1].broker_epoch
    assert [each.is_older_copy for each in replies] == [False, True, False]


def test_a_report_of_a_partition_that_does_not_exist_is_ignored(cluster):
    """The topic may have been deleted, or the metadata restored from before its growth."""
    all_die(cluster, 1)
    start(cluster, 3)
    beyond = log_of("00")._replace(topic_id=cluster.image.topics.by_name["t"].topic_id, partition=1)
    cluster.ask(BrokerHeartbeat(3, cluster.epochs[3], cluster.image.offset, log_ends=(log_of("0"), beyond)))
    assert not cluster.partition().has_leader


def test_a_failed_log_directory_stays_offline_through_an_election_from_outside_the_isr():
    partition = PartitionImage((1, 2, 3), (), NO_LEADER, 5, 5, elr=(2, 3), offline=(3,))
    brokers = Brokers({}, lambda _: True, 0)
    record = change_partition(NO_TOPIC, 0, partition, Change(()), TopicRules(3, unclean=False), brokers)
    assert (record.leader, record.offline_replicas) == (2, None)


def test_no_replica_passes_for_the_last_copy_if_no_former_member_is_known():
    partition = PartitionImage((1, 2), (), NO_LEADER, 5, 5)
    brokers = Brokers({}, lambda _: True, 0)
    assert change_partition(NO_TOPIC, 0, partition, Change(()), TopicRules(1, unclean=False), brokers) is None
