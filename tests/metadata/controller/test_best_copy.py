"""After unclean stops the replicas' logs are compared, and the best log is elected."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from metadata.controller.commands.all_commands import (
    BrokerHeartbeat,
    ElectionType,
    ElectLeaders,
    RequestedPartition,
    ShortenedLog,
    UnregisterBroker,
)
from metadata.controller.partitions.best_copy import BRIEF_WAIT, best_log
from metadata.controller.partitions.doubtful_ends import ReportedLog, with_agreed_epochs, without_doubtful
from metadata.image import PartitionImage
from metadata.levels import CLUSTER_VERSION, Level
from metadata.log_ends import EpochStart, LastBatch, LogEnd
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
    topic_id, epoch = cluster.image.topics.by_name["t"].topic_id, cluster.partition().leader_epoch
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


def recovered(epochs: str, committed: int = 0, *, gap: int = 0, is_older_copy: bool = False) -> ReportedLog:
    """As `log_of`, with one batch for each record. The last batch lies `gap` offsets later."""
    last = len(epochs) - 1
    end = log_of(epochs, committed)._replace(end_offset=len(epochs) + gap)
    return ReportedLog(
        end, LastBatch(checksum=last, base_offset=last + gap, previous_end=last), is_older_copy
    )


def ending_with(checksum: int, epochs: str) -> ReportedLog:
    return ReportedLog(log_of(epochs), LastBatch(checksum, len(epochs) - 1, len(epochs) - 1), False)


def starting_at(offset: int) -> ReportedLog:
    return ReportedLog(LogEnd(NO_TOPIC, 0, 0, offset + 1, offset, (EpochStart(0, offset),)), None, False)


DOUBTS = {
    "false epoch of an outdated replica": ({3: recovered("0000"), 2: recovered("09", 2)}, (3,), 3),
    "false epoch against a torn log": ({3: recovered("0000"), 2: recovered("09", 2)}, (), 3),
    "false epoch after a power loss": ({3: recovered("09"), 2: recovered("0000")}, (2, 3), 2),
    "false epoch against a true one": ({3: recovered("0001"), 2: recovered("09", 2)}, (3,), 3),
    "false epoch below the start of a third log": (
        {3: recovered("0000"), 2: recovered("09", 2), 1: starting_at(2)},
        (3,),
        3,
    ),
    "epoch of the only in-sync replica": (
        {3: recovered("01"), 2: recovered("000"), 1: recovered("000")},
        (3,),
        3,
    ),
    "epoch that has fallen to a deposed leader's": (
        {3: ending_with(7, "00"), 2: ending_with(7, "01"), 1: recovered("000", 1)},
        (2, 3),
        2,
    ),
    "disputed epoch below a committed end": (
        {3: ending_with(7, "00"), 2: ending_with(7, "01"), 1: recovered("000", 3)},
        (2, 3),
        1,
    ),
    "disputed epoch against a complete log": (
        {3: ending_with(7, "00"), 2: ending_with(7, "01"), 1: recovered("000", 1)},
        (1, 3),
        1,
    ),
    "epoch of the only copy": ({3: recovered("00"), 2: recovered("001")}, (2, 3), 2),
    "epoch of two batches": ({3: recovered("0000"), 2: recovered("011")}, (2, 3), 2),
    "epoch of two replicas": ({3: recovered("000"), 2: recovered("01"), 1: recovered("01")}, (2, 3), 2),
    "epoch against an older copy": ({3: recovered("000", is_older_copy=True), 2: recovered("01")}, (2, 3), 2),
    "false gap of an outdated replica": ({3: recovered("0000"), 2: recovered("00", gap=16)}, (3,), 3),
    "false gap against a torn log": ({3: recovered("0000"), 2: recovered("00", 2, gap=16)}, (), 3),
    "false gap before the same batch": ({3: recovered("00", gap=16), 2: recovered("00")}, (3,), 2),
    "gap of the only in-sync replica": ({3: recovered("00", gap=16), 2: recovered("0000")}, (3,), 3),
    "gap below the high watermark": ({3: recovered("0000"), 2: recovered("00", 18, gap=16)}, (2, 3), 2),
}


@pytest.mark.parametrize(("logs", "complete", "leader"), DOUBTS.values(), ids=DOUBTS)
def test_a_doubtful_last_batch_yields_only_to_a_log_that_lacks_nothing(logs, complete, leader):
    partition = PartitionImage((1, 2, 3), (), NO_LEADER, 50, 50, unclean_elr=complete)
    assert best_log(partition, without_doubtful(logs, complete)) == leader


@pytest.mark.parametrize(
    ("epochs", "checksums", "leader"),
    [
        (("0019", "0012", "0012"), (7, 7, 7), 1),
        (("0112", "0012", "0012"), (7, 7, 7), 1),
        (("0012", "0019", "0012"), (7, 7, 7), 0),
        (("0019", "0012", "001"), (7, 7, 6), 0),
        (("0019", "0012", "0012"), (8, 7, 7), 0),
        (("0033", "0011", "0011"), (7, 7, 7), 0),
    ],
)
def test_two_copies_of_the_same_records_outvote_the_epochs_of_the_winner(epochs, checksums, leader):
    logs = map(ending_with, checksums, epochs)
    assert with_agreed_epochs(0, dict(enumerate(logs))) == leader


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
    start(cluster, 3)
    assert report(cluster, 3, "00", waited=BRIEF_WAIT - 1) == NO_LEADER
    cluster.take_over()
    assert report(cluster, 3, "00", waited=BRIEF_WAIT) == 3


@pytest.mark.parametrize("reason", ["starting", "eligible", "older copy"])
def test_a_replica_that_may_well_have_the_best_log_is_awaited_until_the_timeout(cluster, reason):
    all_die(cluster, 2 if reason == "eligible" else 1)
    if reason == "eligible":
        start(cluster, 2)  # and dies again
    start(cluster, 3, *[2] * (reason == "starting"))
    is_older_copy = reason == "older copy"
    assert report(cluster, 3, "00", waited=TIMEOUT - 1, is_older_copy=is_older_copy) == NO_LEADER
    assert report(cluster, 3, "00", waited=TIMEOUT, is_older_copy=is_older_copy) == 3


def test_no_wait_ends_without_the_replica_that_was_in_sync_last(cluster):
    all_die(cluster, 1)
    start(cluster, 3)  # and dies again
    start(cluster, 1, 2)
    assert [report(cluster, each, "00", waited=2 * TIMEOUT) for each in (1, 2)] == [NO_LEADER, NO_LEADER]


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
