"""The autopilot's repairs weaken no guarantee for longer than they must, and fill no disk."""

from metadata.autopilot.obstacles import ObstacleKind
from metadata.autopilot.survey import MAX_COPIES
from metadata.controller.commands.autopilot_commands import SetDrain
from metadata.controller.commands.partition_commands import AlterPartitionReassignments, Reassignment
from metadata.records import ConfigRecord, ConfigResourceType, MoveReason
from tests.metadata.autopilot.cluster import GIB, AutopilotCluster


def test_a_lowered_min_isr_is_restored_although_other_moves_follow_the_growth() -> None:
    cluster = AutopilotCluster(1)
    cluster.topic("t", 12, min_insync_replicas="2")
    cluster.start(2, 3)
    cluster.steer()
    cluster.start(4)
    cluster.copy()
    assert {each.reason for each in cluster.steer().moves} == {MoveReason.BALANCE}
    assert cluster.min_isr("t") == 2


def test_a_lowered_min_isr_is_restored_although_a_broker_dies_after_the_growth() -> None:
    cluster = AutopilotCluster(1)
    cluster.topic("t", 1, min_insync_replicas="3")
    cluster.start(2, 3)
    cluster.steer()
    cluster.copy()
    cluster.lose(3)
    cluster.rest()
    assert (cluster.min_isr("t"), cluster.image.autopilot.lowered) == (3, ())


def test_a_lowered_min_isr_rises_with_the_replicas_and_the_status_names_it() -> None:
    cluster = AutopilotCluster(1)
    cluster.topic("t", 1, min_insync_replicas="3")
    cluster.start(2, 3)
    cluster.steer()
    cluster.copy(2)
    cluster.steer()
    assert cluster.min_isr("t") == 2
    assert "min.insync.replicas is lowered for t, while new replicas catch up." in cluster.status().waits
    cluster.rest()
    assert cluster.min_isr("t") == 3


def test_growth_does_not_lower_the_min_isr_of_a_partition_that_a_user_has_replicated() -> None:
    cluster = AutopilotCluster(1)
    cluster.topic("t", 2)
    cluster.start(2, 3)
    cluster.ask(AlterPartitionReassignments((Reassignment("t", 0, (1, 2, 3)),)))
    cluster.copy()
    cluster.inherit(ConfigRecord(ConfigResourceType.TOPIC, "t", "min.insync.replicas", "2"))
    cluster.steer()
    assert cluster.min_isr("t") == 2
    assert [each.kind for each in cluster.plan().obstacles] == [ObstacleKind.MIN_ISR]


def test_the_replacement_of_a_lost_broker_does_not_fill_the_other_disks() -> None:
    cluster = AutopilotCluster(1, 2, 3, 4)
    cluster.topic("t", 40, size=GIB)
    cluster.capacities = dict.fromkeys((1, 2, 3, 4), 36 * GIB + 1)
    cluster.lose(4)
    cluster.rest()
    assert [cluster.used()[each] for each in (1, 2, 3)] == [34 * GIB] * 3
    assert ObstacleKind.NO_TARGET in [each.kind for each in cluster.plan().obstacles]


def test_no_repair_sends_a_replica_that_fits_only_two_directories_together() -> None:
    cluster = AutopilotCluster(1, 2)
    cluster.topic("t", 1, 2, size=60 * GIB)
    cluster.start(3)
    cluster.capacities = dict.fromkeys((1, 2, 3), 100 * GIB)
    cluster.lose(2)
    assert len(cluster.plan().moves) == 1
    cluster.directories = 2
    assert not cluster.plan().moves


def test_a_small_replica_still_goes_to_a_disk_that_is_nearly_full() -> None:
    cluster = AutopilotCluster(1, 2)
    cluster.create("large", (2,))
    cluster.sizes["large"] = {0: 98 * GIB}
    cluster.capacities = {1: 100 * GIB, 2: 100 * GIB}
    cluster.create("t", (1,))
    cluster.sizes["t"] = {0: 1000}
    cluster.ask(SetDrain(1, moves_placed=True))
    cluster.rest()
    assert cluster.partition().replicas == (2,)


def test_a_replacement_does_not_wait_for_a_wave_of_balancing() -> None:
    cluster = AutopilotCluster(1, 2, 3, 4)
    cluster.topic("t", 400)
    cluster.start(5)
    assert len(cluster.steer().moves) == MAX_COPIES
    cluster.lose(1)
    assert {each.reason for each in cluster.steer().moves} == {MoveReason.REPLACE}
