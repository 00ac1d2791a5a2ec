"""After all replicas die, the last to leave the ISR leads, unless its log is lost."""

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
from metadata.controller.partitions.reported_logs import log_digest
from metadata.records import NO_LEADER, ConfigResourceType, PartitionChangeRecord
from metadata.snapshot import decode_snapshot, encode_snapshot


def everybody_dies(cluster, min_isr: int, *order: int) -> None:
    """Brokers are killed in this order, with a topic t on them."""
    cluster.create("t", (1, 2, 3), min_insync_replicas=str(min_isr))
    cluster.fence(*order)


def come_back(cluster, *brokers: int) -> None:
    for broker in brokers:
        cluster.restart(broker, clean=False)
        cluster.heartbeat(broker)


def logs(cluster, *partitions: int) -> bytes:
    return b"".join(log_digest(cluster.image.topics.by_name["t"].topic_id, index) for index in partitions)


def come_back_with(cluster, broker: int, *partitions: int, clean=False, shortened=()) -> None:
    """The broker returns on its own disk, with the logs of these partitions of t."""
    cluster.now += 60
    registration = cluster.registration(broker, previous=cluster.epochs[broker] if clean else -1)
    epoch = cluster.ask(replace(registration, logs=(logs(cluster, *partitions),))).broker_epoch
    cluster.epochs[broker] = epoch
    cluster.ask(BrokerHeartbeat(broker, epoch, cluster.image.offset, shortened_logs=shortened))
    cluster.report_equal_logs()


def shortened(cluster, *, is_empty: bool):
    return (ShortenedLog(cluster.image.topics.by_name["t"].topic_id, 0, is_empty),)


@pytest.mark.parametrize("clean", [False, True])
@pytest.mark.parametrize("min_isr", [1, 2, 3])
def test_a_missing_log_on_an_intact_disk_does_not_win_over_full_copies(cluster, min_isr, clean):
    cluster.create("t", (1, 2, 3), (1, 2, 3), min_insync_replicas=str(min_isr))
    cluster.fence(1, 2, 3)
    come_back_with(cluster, 3, 1, clean=clean)
    assert cluster.partition("t", 0).leader == NO_LEADER
    cluster.fence(3)
    come_back_with(cluster, 3, 0, 1, clean=clean)  # with the empty log that the previous process created
    for broker in (1, 2):
        come_back_with(cluster, broker, 0, 1)
    assert (cluster.partition("t", 0).leader, cluster.partition("t", 1).leader) == (2, 3)


def test_no_step_of_a_registration_leaves_an_eligible_broker_active(cluster):
    """The broker stopped cleanly while no controller was active, so it was never fenced."""
    cluster.create("t", (1,))
    registration = replace(cluster.registration(1, previous=cluster.epochs[1]), logs=(logs(cluster, 0),))
    cluster.take_over()
    cluster.epochs[1] = cluster.ask(registration).broker_epoch
    cluster.heartbeat(1)
    assert (cluster.partition().leader, cluster.partition().recovering) == (1, False)


def test_an_unregistered_broker_that_rejoins_without_its_log_does_not_lead(cluster):
    everybody_dies(cluster, 1, 1, 2, 3)
    cluster.ask(UnregisterBroker(3))
    rejoining = replace(cluster.registration(3), rejoin_epoch=cluster.epochs[3], logs=(b"",))
    cluster.epochs[3] = cluster.ask(rejoining).broker_epoch
    cluster.heartbeat(3)
    come_back(cluster, 2)
    assert cluster.partition().leader == 2


@pytest.mark.parametrize("clean", [False, True])
@pytest.mark.parametrize(
    ("min_isr", "is_empty", "leader"), [(1, True, 2), (2, True, 2), (2, False, 2), (1, False, 3)]
)
def test_a_shortened_log_yields_only_to_a_copy_with_all_committed_records(
    cluster, min_isr, is_empty, leader, clean
):
    """With min.insync.replicas=1, broker 3 went on alone, so broker 2 may lack more than 3 has lost."""
    everybody_dies(cluster, min_isr, 1, 2, 3)
    come_back_with(cluster, 3, 0, clean=clean, shortened=shortened(cluster, is_empty=is_empty))
    come_back_with(cluster, 1, 0)
    come_back_with(cluster, 2, 0)
    assert cluster.partition().leader == leader


def test_one_of_several_shortened_logs_leads(cluster):
    everybody_dies(cluster, 2, 1, 2, 3)
    for broker in (3, 2):
        come_back_with(cluster, broker, 0, shortened=shortened(cluster, is_empty=False))
    assert cluster.partition().leader == 2


def test_a_raised_min_insync_replicas_does_not_rank_a_stale_copy_above_a_shortened_log(cluster):
    everybody_dies(cluster, 1, 1, 2)
    raised = ConfigAlteration("min.insync.replicas", AlterConfigOp.SET, "2")
    cluster.ask(IncrementalAlterConfigs((AlterConfigsResource(ConfigResourceType.TOPIC, "t", (raised,)),)))
    cluster.fence(3)
    come_back_with(cluster, 2, 0)
    come_back_with(cluster, 3, 0, shortened=shortened(cluster, is_empty=False))
    assert cluster.partition().leader == 3


def test_a_copy_that_was_complete_at_its_unclean_stop_is_remembered_until_records_commit(cluster):
    everybody_dies(cluster, 2, 1, 2)
    come_back_with(cluster, 2, 0)
    assert cluster.partition().unclean_elr == (2,)
    assert decode_snapshot(encode_snapshot(cluster.image)) == cluster.image
    lowered = ConfigAlteration("min.insync.replicas", AlterConfigOp.SET, "1")
    cluster.ask(IncrementalAlterConfigs((AlterConfigsResource(ConfigResourceType.TOPIC, "t", (lowered,)),)))
    assert cluster.partition().unclean_elr == ()


def test_the_last_known_leader_is_forgotten_when_the_partition_has_a_leader(cluster):
    everybody_dies(cluster, 3, 1, 2, 3)
    assert cluster.partition().last_known_elr == (3,)
    cluster.heartbeat(2)
    assert (cluster.partition().leader, cluster.partition().last_known_elr) == (2, ())


@pytest.mark.parametrize("min_isr", [1, 2, 3])
def test_an_empty_disk_does_not_win_over_full_copies(cluster, min_isr):
    everybody_dies(cluster, min_isr, 1, 2, 3)
    cluster.replace_disk(3)
    come_back(cluster, 1, 2)
    assert cluster.partition().leader == NO_LEADER, "3 may come back with all of its log"
    come_back(cluster, 3)
    cluster.accept_loss()
    partition = cluster.partition()
    assert (partition.leader, partition.isr, partition.recovering) == (2, (2,), True)


def test_the_last_leader_is_reelected_with_its_disk(cluster):
    everybody_dies(cluster, 1, 1, 2, 3)
    come_back(cluster, 1, 2, 3)
    assert cluster.partition().leader == 3


def test_a_disk_that_was_not_mounted_is_known_again(cluster):
    """The first process of broker 3 finds an empty mount point, the second one its disk."""
    everybody_dies(cluster, 1, 1, 2, 3)
    disk = cluster.disks[3]
    cluster.replace_disk(3)
    come_back(cluster, 3)
    assert cluster.partition().leader == NO_LEADER
    cluster.disks[3] = disk
    cluster.fence(3)
    come_back(cluster, 3)
    assert cluster.partition().leader == 3


def test_one_of_two_disks_replaced_is_as_bad_and_one_more_is_harmless(cluster):
    everybody_dies(cluster, 1, 1, 2, 3)
    cluster.replace_disk(3, *cluster.disks[3])
    come_back(cluster, 1, 2, 3)
    assert cluster.partition().leader == 3
    cluster.fence(1, 2, 3)
    cluster.replace_disk(3, cluster.disks[3][0])
    come_back(cluster, 1, 2, 3)
    cluster.accept_loss()
    assert cluster.partition().leader == 2


def test_a_copy_that_was_begun_anew_is_not_taken_for_the_old_one(cluster):
    """2 left with a full log, got a new disk and was still copying when the last leader died."""
    everybody_dies(cluster, 1, 1, 2)
    cluster.replace_disk(2)
    come_back(cluster, 2)
    cluster.fence(3)
    cluster.replace_disk(3)
    come_back(cluster, 3)
    assert cluster.partition().leader == NO_LEADER
    come_back(cluster, 1)
    cluster.accept_loss()
    assert cluster.partition().leader == 1


def test_when_all_disks_were_replaced_the_partition_can_begin_anew(cluster):
    everybody_dies(cluster, 2, 1, 2, 3)
    for broker in (1, 2, 3):
        assert cluster.partition().leader == NO_LEADER
        cluster.replace_disk(broker)
        come_back(cluster, broker)
    cluster.accept_loss()
    assert cluster.partition().leader != NO_LEADER


@pytest.mark.parametrize("absent", [(2,), (2, 1)])
def test_a_replica_that_was_down_at_the_creation_leads_when_all_other_copies_are_lost(cluster, absent):
    cluster.fence(*absent)
    cluster.create("t", (3, *absent), min_insync_replicas="2")
    cluster.fence(3)
    come_back(cluster, *absent)
    assert cluster.partition().leader == NO_LEADER, "3 may come back with all of its log"
    come_back_with(cluster, 3)
    assert (cluster.partition().leader, cluster.partition().recovering) == (2, True)


@pytest.mark.parametrize(
    ("replicas", "targets"), [((1,), [2]), ((1,), [2, 3]), ((1,), [2, 3, 2]), ((1, 2), [2])]
)
def test_a_reassignment_does_not_remove_a_disk_that_was_not_mounted(cluster, replicas, targets):
    cluster.fence(2)
    cluster.create("t", replicas)
    come_back(cluster, 2)
    for target in targets:
        cluster.ask(AlterPartitionReassignments((Reassignment("t", 0, (target,)),)))
    disk = cluster.disks[1]
    cluster.fence(1)
    cluster.replace_disk(1)
    come_back(cluster, 1)
    assert cluster.partition().leader == NO_LEADER
    cluster.disks[1] = disk
    cluster.fence(1)
    come_back(cluster, 1)
    assert cluster.partition().leader == 1


def test_during_a_reassignment_a_replica_that_was_never_in_sync_needs_an_unclean_election(cluster):
    cluster.fence(2)
    cluster.create("t", (1, 2))
    cluster.fence(1)
    cluster.replace_disk(1)
    come_back(cluster, 1)
    cluster.ask(AlterPartitionReassignments((Reassignment("t", 0, (3, 2)),)))
    assert cluster.partition().leader == NO_LEADER
    come_back(cluster, 2)
    assert cluster.partition().leader == NO_LEADER
    cluster.ask(ElectLeaders(ElectionType.UNCLEAN, (RequestedPartition("t", 0),)))
    assert cluster.partition().leader in (2, 3)


def test_a_reassignment_goes_on_when_all_copies_are_gone_for_good(cluster):
    """A power loss took the new logs, which had no record and were not synced. No disk is missing."""
    cluster.create("t", (1, 2))
    cluster.ask(AlterPartitionReassignments((Reassignment("t", 0, (3, 2)),)))
    cluster.fence(1, 2)
    for broker in (1, 2):
        come_back_with(cluster, broker)
    assert cluster.partition().leader == 3


def test_unregistering_the_last_in_sync_broker_elects_no_stale_replica(cluster):
    everybody_dies(cluster, 1, 1, 2)
    come_back(cluster, 1, 2)
    cluster.ask(UnregisterBroker(3))
    assert cluster.partition().leader == NO_LEADER
    rejoined = cluster.ask(replace(cluster.registration(3), rejoin_epoch=cluster.epochs[3]))
    cluster.epochs[3] = rejoined.broker_epoch
    cluster.heartbeat(3)
    assert cluster.partition().leader == 3


def test_an_unclean_election_continues_without_an_unregistered_broker(cluster):
    everybody_dies(cluster, 1, 1, 2, 3)
    come_back(cluster, 1, 2)
    assert cluster.partition().leader == NO_LEADER
    cluster.ask(UnregisterBroker(3))
    cluster.ask(ElectLeaders(ElectionType.UNCLEAN, (RequestedPartition("t", 0),)))
    assert cluster.partition().leader == 2


def test_an_eligible_replica_that_lost_a_disk_is_eligible_no_more(cluster):
    """The broker stopped cleanly, and the directory with the clean shutdown marker still exists."""
    cluster.disks[2] = (*cluster.disks[2], *cluster.disks[1])
    come_back(cluster, 2)
    everybody_dies(cluster, 2, 1, 2)
    assert cluster.partition().elr == (2,)
    cluster.disks[2] = cluster.disks[2][:1]
    cluster.restart(2, clean=True)
    assert cluster.partition().elr == ()


def test_an_unclean_election_prefers_a_full_copy_and_a_person_may_insist(cluster):
    cluster.create("t", (1, 2, 3), unclean_leader_election_enable="true")
    cluster.fence(1, 2, 3)
    cluster.replace_disk(1)
    cluster.replace_disk(3)
    come_back(cluster, 1)
    come_back(cluster, 3)
    assert cluster.partition().leader == NO_LEADER, "2 may come back"
    cluster.ask(ElectLeaders(ElectionType.UNCLEAN, (RequestedPartition("t", 0),)))
    assert cluster.partition().leader in (1, 3)


def test_what_an_older_release_has_written_is_taken_as_before(cluster):
    everybody_dies(cluster, 2, 1, 2, 3)
    topic = cluster.image.topics.by_name["t"]
    cluster.inherit(PartitionChangeRecord(0, topic.topic_id, former_isr=()))
    come_back(cluster, 1, 2)
    assert cluster.partition().leader == NO_LEADER
    come_back(cluster, 3)
    assert cluster.partition().leader == 3


def test_a_snapshot_keeps_who_left_and_on_which_disks(cluster):
    everybody_dies(cluster, 2, 1, 2, 3)
    assert [member.broker_id for member in cluster.partition().former_isr] == [3, 2, 1]
    assert decode_snapshot(encode_snapshot(cluster.image)) == cluster.image


def test_nobody_is_remembered_once_all_are_in_sync(cluster):
    everybody_dies(cluster, 2, 3)
    cluster.heartbeat(3)
    assert cluster.partition().former_isr != ()
    cluster.alter_isr(cluster.proposal((1, 2, 3)))
    assert cluster.partition().former_isr == ()


def test_a_reassignment_is_not_cancelled_while_only_a_new_replica_has_all_records(cluster):
    cluster.create("t", (1,))
    cluster.ask(AlterPartitionReassignments((Reassignment("t", 0, (2, 3)),)))
    cluster.alter_isr(cluster.proposal((1, 2)))
    cluster.fence(1, 2)
    come_back(cluster, 1)
    cluster.restart(2, clean=False)
    reply = cluster.ask(AlterPartitionReassignments((Reassignment("t", 0, None),)))
    assert reply.partitions[0].error_code is ErrorCode.INVALID_REPLICA_ASSIGNMENT
    cluster.heartbeat(2)
    assert cluster.partition().leader == 2


@pytest.mark.parametrize("partitions", [2, 450])
def test_only_the_logs_of_a_lost_directory_are_lost_and_they_stay_lost(cluster, partitions):
    cluster.replace_disk(3, *cluster.disks[3])
    cluster.replace_disk(3, *cluster.disks[3])
    come_back(cluster, 3)
    cluster.create("t", *[(2, 3)] * partitions, min_insync_replicas="1")
    cluster.fence(2)
    for first in (1, 0):  # the second process finds the empty t-0 that the first one created
        cluster.disks[3] = cluster.disks[3][:-1]
        found = logs(cluster, *range(first, partitions))
        cluster.now += 60
        cluster.epochs[3] = cluster.ask(replace(cluster.registration(3), logs=(found,))).broker_epoch
    cluster.heartbeat(3)
    come_back(cluster, 2)
    cluster.accept_loss()
    leaders = [cluster.partition("t", index).leader for index in range(partitions)]
    assert leaders == [2] + [3] * (partitions - 1)
