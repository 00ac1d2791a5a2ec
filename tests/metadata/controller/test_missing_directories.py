"""A partition whose last complete copy is in a missing log directory waits for it, or for an operator."""

from itertools import permutations
from uuid import UUID

import pytest
from msgspec.structs import replace

from kafkawire.errors import ErrorCode
from metadata.controller.commands.all_commands import (
    AlterConfigOp,
    AlterConfigsResource,
    BrokerHeartbeat,
    ConfigAlteration,
    ElectionType,
    ElectLeaders,
    IncrementalAlterConfigs,
    RequestedPartition,
    ShortenedLog,
    UnregisterBroker,
)
from metadata.controller.commands.partition_commands import AlterPartitionReassignments, Reassignment
from metadata.controller.partitions.reported_logs import log_digest, name_digest
from metadata.image import CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE
from metadata.records import NO_LEADER, ConfigResourceType
from metadata.snapshot import decode_snapshot, encode_snapshot

EMPTY = UUID(int=71)
SECOND = UUID(int=72)
SECOND_EMPTY = UUID(int=73)


def boot(cluster, broker, disks, *, clean=False, shortened=(), **fields):
    """Start a broker again. `disks` has the partitions of t with a log, by directory. Returns the reply."""
    topic = cluster.image.topics.get("t")
    logs = tuple(b"".join(log_digest(topic.topic_id, number) for number in held) for held in disks.values())
    cluster.now += 60
    registration = cluster.registration(broker, previous=cluster.epochs[broker] if clean else -1)
    reply = cluster.ask(replace(registration, log_dirs=tuple(disks), logs=logs, **fields))
    cluster.epochs[broker] = reply.broker_epoch
    cluster.ask(BrokerHeartbeat(broker, reply.broker_epoch, cluster.image.offset, shortened_logs=shortened))
    cluster.report_equal_logs()
    return reply


def boot_with_disk(cluster, broker, *, clean=False):
    return boot(cluster, broker, {cluster.disks[broker][0]: [0]}, clean=clean)


def boot_without_disk(cluster, broker):
    return boot(cluster, broker, {EMPTY: []})


@pytest.mark.parametrize("partitions", [1, 450])
def test_the_only_replica_waits_through_any_restart_until_its_disk_is_back(cluster, partitions):
    cluster.create("t", *[(3,)] * partitions)
    everything = range(partitions)
    for logs in ([], everything):  # the second process finds the empty logs of the first
        reply = boot(cluster, 3, {EMPTY: logs})
        cluster.take_over()
        assert reply.waiting_partitions == cluster.image.topics.leaderless_count == partitions
    reply = boot(cluster, 3, {cluster.disks[3][0]: everything})
    assert reply.waiting_partitions == cluster.image.topics.leaderless_count == 0


def test_the_only_replica_whose_folder_has_vanished_leads_only_after_an_unclean_election(cluster):
    cluster.create("t", (3,), (3,))
    disk = cluster.disks[3][0]
    reply = boot(cluster, 3, {disk: []}, vanished_logs=name_digest("t", 0))
    assert reply.waiting_partitions == cluster.image.topics.leaderless_count == 1
    reply = boot(cluster, 3, {disk: [0, 1]})  # the second process finds the empty log of the first
    assert (reply.waiting_partitions, cluster.partition().leader) == (1, NO_LEADER)
    cluster.ask(ElectLeaders(ElectionType.UNCLEAN, (RequestedPartition("t", 0),)))
    cluster.report_equal_logs()
    assert cluster.partition().leader == 3


def test_no_partition_waits_for_a_vanished_folder_beside_another_copy(cluster):
    cluster.create("t", (1, 2))
    cluster.fence(2, 1)
    boot(cluster, 1, {cluster.disks[1][0]: []}, vanished_logs=name_digest("t", 0))
    boot_with_disk(cluster, 2)
    assert cluster.partition().leader == 2


@pytest.mark.parametrize("order", list(permutations((1, 2, 3))))
def test_replicas_that_were_stopped_in_turn_wait_for_the_disk_of_the_last(cluster, order):
    cluster.create("t", (1, 2, 3), min_insync_replicas="1")
    cluster.fence(1, 2, 3)
    for broker in order:
        if broker == 3:
            boot_without_disk(cluster, broker)
        else:
            boot_with_disk(cluster, broker, clean=True)
        assert cluster.partition().leader == NO_LEADER
    boot_with_disk(cluster, 3)
    assert cluster.partition().leader == 3


def test_nobody_waits_while_another_replica_is_in_sync_or_eligible(cluster):
    cluster.create("t", (3, 2, 1), min_insync_replicas="2")
    assert boot_without_disk(cluster, 3).waiting_partitions == 0
    assert cluster.partition().leader == 2
    cluster.fence(1, 2)
    assert boot_without_disk(cluster, 2).waiting_partitions == 0
    boot_with_disk(cluster, 1, clean=True)
    assert (cluster.partition().leader, cluster.partition().recovering) == (1, False)


@pytest.mark.parametrize(("unmounted", "crashed"), [(2, 3), (3, 2)])
def test_a_crashed_replica_does_not_stand_in_for_a_complete_copy(cluster, unmounted, crashed):
    cluster.create("t", (1, 2, 3), min_insync_replicas="2")
    cluster.fence(1, 2, 3)
    boot_with_disk(cluster, 1)
    boot_with_disk(cluster, crashed)
    assert boot_without_disk(cluster, unmounted).waiting_partitions == 1
    assert cluster.partition().leader == NO_LEADER
    boot_with_disk(cluster, unmounted)
    assert cluster.partition().leader == 3


def test_the_missing_disk_of_a_stale_replica_is_not_awaited(cluster):
    cluster.create("t", (1, 2, 3), min_insync_replicas="1")
    cluster.fence(1, 2, 3)
    boot_without_disk(cluster, 1)
    boot_with_disk(cluster, 2)
    boot_with_disk(cluster, 3)
    assert cluster.partition().leader == 3


def test_the_disk_of_the_last_but_one_member_is_awaited_when_the_last_has_crashed(cluster):
    cluster.create("t", (2, 3))
    cluster.fence(2, 3)
    boot_without_disk(cluster, 2)
    boot_with_disk(cluster, 3)
    assert cluster.partition().leader == NO_LEADER
    boot_with_disk(cluster, 2)
    assert cluster.partition().has_leader


def test_the_next_copy_is_awaited_when_the_last_is_lost(cluster):
    cluster.create("t", (1, 2, 3), min_insync_replicas="1")
    cluster.fence(1, 2, 3)
    boot_with_disk(cluster, 1)
    boot_without_disk(cluster, 2)
    boot(cluster, 3, {cluster.disks[3][0]: []})
    assert cluster.partition().leader == NO_LEADER
    boot_with_disk(cluster, 2)
    assert cluster.partition().leader == 2


@pytest.mark.parametrize("is_empty", [False, True])
def test_damage_to_the_log_in_its_place_does_not_give_a_missing_copy_up(cluster, is_empty):
    topic = cluster.create("t", (3,))
    boot_without_disk(cluster, 3)
    boot(cluster, 3, {EMPTY: [0]}, shortened=(ShortenedLog(topic.topic_id, 0, is_empty),))
    assert cluster.partition().leader == NO_LEADER


def test_each_of_two_missing_disks_brings_back_its_own_partitions(cluster):
    (first,) = cluster.disks[3]
    boot(cluster, 3, {first: [], SECOND: []})
    cluster.create("t", (3,), (3,))
    assert boot(cluster, 3, {EMPTY: [], SECOND_EMPTY: []}).waiting_partitions == 2
    for logs in ([0], [0, 1]):  # the empty t-1 is created beside t-0
        assert boot(cluster, 3, {first: logs, SECOND_EMPTY: []}).waiting_partitions == 1
        assert [cluster.partition("t", number).leader for number in (0, 1)] == [3, NO_LEADER]
    boot(cluster, 3, {first: [0, 1], SECOND: [1]})
    assert cluster.image.topics.leaderless_count == 0


def test_a_removed_broker_that_rejoins_without_its_disk_does_not_lead(cluster):
    cluster.create("t", (3,))
    cluster.ask(UnregisterBroker(3))
    reply = boot(cluster, 3, {EMPTY: []}, rejoin_epoch=cluster.epochs[3])
    assert (reply.waiting_partitions, cluster.partition().leader) == (1, NO_LEADER)


def test_a_cancelled_reassignment_does_not_drop_the_missing_copy(cluster):
    cluster.create("t", (1,))
    cluster.ask(AlterPartitionReassignments((Reassignment("t", 0, (2, 3)),)))
    cluster.alter_isr(cluster.proposal((1, 2)))
    cluster.fence(1, 2)
    boot_with_disk(cluster, 1)
    boot_without_disk(cluster, 2)
    reply = cluster.ask(AlterPartitionReassignments((Reassignment("t", 0, None),)))
    assert reply.partitions[0].error_code is ErrorCode.INVALID_REPLICA_ASSIGNMENT
    assert cluster.partition().leader == NO_LEADER


def test_an_operator_accepts_a_loss_once(cluster):
    cluster.create("t", (3, 2), min_insync_replicas="2")
    cluster.fence(2, 3)
    boot_without_disk(cluster, 3)
    boot_with_disk(cluster, 2)
    cluster.accept_loss()
    assert cluster.partition().leader == 2
    boot_with_disk(cluster, 2)  # before broker 3 has copied the log
    assert cluster.partition().leader == 2


@pytest.mark.parametrize(("replicas", "leader"), [((3,), 3), ((3, 2), 2)])
@pytest.mark.parametrize("is_set_later", [False, True])
def test_a_topic_with_unclean_elections_accepts_the_loss(cluster, replicas, leader, is_set_later):
    def allow_unclean_elections():
        setting = ConfigAlteration("unclean.leader.election.enable", AlterConfigOp.SET, "true")
        resource = AlterConfigsResource(ConfigResourceType.TOPIC, "t", (setting,))
        cluster.ask(IncrementalAlterConfigs((resource,)))

    cluster.create("t", replicas, min_insync_replicas="1")
    cluster.fence(2, 3)
    if not is_set_later:
        allow_unclean_elections()
    assert boot_without_disk(cluster, 3).waiting_partitions == is_set_later
    boot_with_disk(cluster, 2)
    if is_set_later:
        allow_unclean_elections()
        cluster.report_equal_logs()
    assert cluster.partition().leader == leader


def test_a_directory_that_was_registered_as_disposable_is_not_awaited(cluster):
    boot(cluster, 3, {SECOND: []}, disposable_log_dirs=(SECOND,))
    assert decode_snapshot(encode_snapshot(cluster.image)) == cluster.image
    cluster.create("t", (3,))
    assert boot_without_disk(cluster, 3).waiting_partitions == 0
    assert cluster.partition().leader == 3


def test_a_container_that_starts_without_its_volume_waits_for_the_volume(cluster):
    cluster.create("t", (3,))
    for directory in (EMPTY, SECOND_EMPTY):
        boot(cluster, 3, {directory: []}, disposable_log_dirs=(directory,))
        assert cluster.partition().leader == NO_LEADER
    boot_with_disk(cluster, 3)
    assert cluster.partition().leader == 3


def test_a_directory_that_has_moved_to_a_volume_is_awaited(cluster):
    boot(cluster, 3, {SECOND: []}, disposable_log_dirs=(SECOND,))
    cluster.create("t", (3,))
    boot(cluster, 3, {SECOND: [0]})
    boot_without_disk(cluster, 3)
    assert cluster.partition().leader == NO_LEADER


def test_a_disposable_directory_does_not_excuse_the_volume_beside_it(cluster):
    boot(cluster, 3, {cluster.disks[3][0]: [], SECOND: []}, disposable_log_dirs=(SECOND,))
    cluster.create("t", (3,))
    boot(cluster, 3, {EMPTY: [], SECOND_EMPTY: []})
    assert cluster.partition().leader == NO_LEADER


@pytest.mark.parametrize("name", [TRANSACTION_STATE, SHARE_GROUP_STATE])
@pytest.mark.parametrize(("setting", "leader"), [("true", 3), ("false", NO_LEADER)])
def test_the_clusters_setting_accepts_the_loss_for_internal_topics_too(make_cluster, name, setting, leader):
    """These topics are created with unclean.leader.election.enable=false, which no user has chosen."""
    cluster = make_cluster(static={"unclean.leader.election.enable": setting})
    cluster.start(3)
    cluster.create(name, (3,))
    for chosen in ("t", CONSUMER_OFFSETS):
        cluster.create(chosen, (3,), unclean_leader_election_enable="false")
    reply = boot_without_disk(cluster, 3)
    assert cluster.partition(name).leader == leader
    assert cluster.partition("t").leader == cluster.partition(CONSUMER_OFFSETS).leader == NO_LEADER
    assert reply.waiting_partitions == cluster.image.topics.leaderless_count
