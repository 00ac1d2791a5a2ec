"""A log directory fails, and returns or is replaced. The numbers name bugs of Apache Kafka."""

import errno
import math
import time

import pytest
from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kraft.process.clock import SystemClock
from kraft.server.broker.disks.directory_states import AmbiguousLogError, DirectoryStates
from kraft.server.broker.disks.log_syncs import LogSyncs
from kraft.server.broker.disks.placement import MAX_PREFERENCES
from kraft.server.broker.disks.stalls import StallDetector
from logstore.disk.storage import StorageError, StorageFullError
from metadata.controller.commands.all_commands import (
    AlterConfigOp,
    AlterConfigsResource,
    BrokerHeartbeat,
    ConfigAlteration,
    CreateTopics,
    DeleteTopics,
    ElectionType,
    ElectLeaders,
    IncrementalAlterConfigs,
    NewTopic,
    ReplicaAssignment,
)
from metadata.controller.commands.partition_commands import AlterPartitionReassignments, Reassignment
from metadata.levels import CLUSTER_VERSION
from metadata.records import ConfigResourceType, FeatureLevelRecord
from metadata.snapshot import decode_snapshot, encode_snapshot
from tests.broker.disks.two_disks import FIRST, SECOND, Machine


@pytest.fixture
def machine() -> Machine:
    """Broker 1 leads `t` in its second directory, with broker 2 in sync, and `safe` in its first."""
    machine = Machine()
    machine.cluster.start(2)
    machine.create("t", SECOND, 2)
    machine.create("safe", FIRST)
    machine.write(5)
    machine.write(3, "safe")
    return machine


@pytest.fixture
def last(machine: Machine) -> Machine:
    """Broker 2 runs, but has left the ISR of `t`. The directory of the only complete copy has failed."""
    machine.cluster.alter_isr(machine.cluster.proposal((1,)))
    machine.settle()
    machine.fail(SECOND)
    machine.settle()
    return machine


def error_of(machine: Machine, name: str = "t") -> ErrorCode:
    with pytest.raises(KafkaError) as refused:
        machine.replica(name)
    return refused.value.code


def reassign(machine: Machine, *replicas: int) -> ErrorCode:
    reply = machine.cluster.ask(AlterPartitionReassignments((Reassignment("t", 0, replicas),)))
    if len(replicas) == 1:  # that replica has synced
        machine.cluster.alter_isr(machine.cluster.proposal(replicas))
    machine.settle()
    return reply.partitions[0].error_code


def cordon(machine: Machine, value: str | None, broker: str = "1") -> ErrorCode:
    change = ConfigAlteration(
        "cordoned.log.dirs", AlterConfigOp.SET if value else AlterConfigOp.DELETE, value
    )
    resource = AlterConfigsResource(ConfigResourceType.BROKER, broker, (change,))
    reply = machine.cluster.ask(IncrementalAlterConfigs((resource,)))
    machine.settle()
    return reply.resources[0].error_code


def test_the_replicas_of_a_failed_directory_leave_and_the_others_serve(machine: Machine) -> None:
    machine.fail(SECOND)
    assert error_of(machine) is ErrorCode.NOT_LEADER_OR_FOLLOWER
    machine.settle()
    partition = machine.cluster.partition()
    broker = machine.cluster.broker(1)
    assert (partition.leader, partition.isr, partition.offline) == (2, (2,), (1,))
    assert broker.active
    assert (broker.log_dirs, broker.offline_log_dirs) == ((machine.ids[FIRST],), (machine.ids[SECOND],))
    assert machine.report is None
    machine.write(1, "safe")
    assert machine.offsets("safe") == [0, 1, 2, 3]
    assert decode_snapshot(encode_snapshot(machine.cluster.image)) == machine.cluster.image


async def test_a_failed_sync_leaves_the_logs_of_other_directories_synced(machine: Machine) -> None:
    hit = machine.replica()
    safe = machine.replica("safe")
    stalls = StallDetector(math.inf, 0.0, print, time.thread_time)
    syncs = LogSyncs(machine.replicas, machine.directories, SystemClock(), stalls, print, print)
    machine.storage.fail_syncs(path=SECOND)
    await syncs.sync([hit, safe])
    await syncs.sync([hit])  # a second sync would succeed, and prove nothing
    assert (hit.log.recovery_point, safe.log.recovery_point) == (0, 3)
    assert list(machine.states.offline) == [SECOND]


def test_an_offline_replica_joins_no_isr(machine: Machine) -> None:
    machine.fail(SECOND)
    machine.settle()
    refused = machine.cluster.alter_isr(machine.cluster.proposal((2, 1)))
    assert refused.error_code is ErrorCode.INELIGIBLE_REPLICA


def test_a_partition_waits_for_its_last_copy_and_gets_no_empty_log_16234(last: Machine) -> None:
    for _ in range(3):
        assert not last.cluster.partition().has_leader
        assert error_of(last) is ErrorCode.KAFKA_STORAGE_ERROR
        assert last.logs(FIRST) == []
        assert last.offsets("safe") == [0, 1, 2]
        last.start()
    last.storage.mend()
    last.start()
    assert (last.cluster.partition().leader, last.cluster.partition().offline) == (1, ())
    assert last.offsets() == [0, 1, 2, 3, 4]


def test_a_directory_that_fails_between_two_processes_is_offline(machine: Machine) -> None:
    machine.cluster.alter_isr(machine.cluster.proposal((1,)))
    machine.storage.fail(SECOND)
    machine.start()
    assert (machine.cluster.partition().leader, machine.cluster.partition().offline) == (-1, (1,))
    assert machine.offsets("safe") == [0, 1, 2]


def test_a_directory_that_turns_out_read_only_at_the_start_is_offline(machine: Machine) -> None:
    machine.storage.fail(SECOND, is_listable=True)
    machine.start()
    assert machine.cluster.partition().offline == (1,)
    assert machine.logs(FIRST) == []


@pytest.mark.parametrize("paths", [(FIRST, SECOND), (FIRST,)])
def test_a_missing_disk_gives_way_once_its_loss_is_accepted(last: Machine, paths: tuple[str, ...]) -> None:
    last.replace_disk(SECOND)
    last.start(paths)
    last.cluster.accept_loss()
    assert (last.cluster.partition().leader, last.cluster.partition().offline) == (2, ())
    assert last.offsets() == []
    assert last.cluster.partition("safe").leader == 1


def test_an_unclean_election_passes_the_offline_replica_over(last: Machine) -> None:
    last.cluster.ask(ElectLeaders(ElectionType.UNCLEAN, None))
    assert last.cluster.partition().leader == 2


def test_a_replica_that_left_before_the_failure_keeps_its_rank(machine: Machine) -> None:
    machine.cluster.fence(1)
    machine.fail(SECOND)
    machine.start()
    assert machine.cluster.partition("safe").leader == 1


def test_a_stale_report_changes_nothing_until_it_is_renewed(machine: Machine) -> None:
    machine.fail(SECOND)
    stale = replace(
        machine.report, offline_replicas=(machine.report.offline_replicas[0]._replace(leader_epoch=9),)
    )
    before = machine.cluster.image
    machine.cluster.ask(BrokerHeartbeat(1, machine.cluster.epochs[1], before.offset, log_dirs_report=stale))
    assert machine.cluster.image is before


def test_no_report_outlives_its_topic_17190(machine: Machine) -> None:
    machine.fail(SECOND)
    machine.cluster.ask(DeleteTopics(("t",)))
    machine.apply()
    assert machine.report.offline_replicas == ()
    machine.settle()
    assert machine.report is None


def test_the_node_stops_without_a_confirmation(machine: Machine) -> None:
    machine.watch.tick(math.inf)
    machine.fail(SECOND)
    with pytest.raises(StorageError, match=r"disk-2: has failed.*log\.dir\.failure\.timeout\.ms"):
        machine.watch.tick(math.inf)
    machine.settle()
    machine.watch.tick(math.inf)


@pytest.mark.parametrize("after", range(8))  # each change of the creation
def test_a_new_log_goes_to_the_next_directory_8526(after: int) -> None:
    machine = Machine()
    machine.create("earlier", FIRST)
    machine.storage.fail(SECOND, after=after)
    machine.create("t", SECOND)
    machine.write(2)
    assert (machine.home(), list(machine.states.offline)) == (FIRST, [SECOND])
    machine.storage.mend()
    machine.start()
    assert (machine.home(), machine.offsets()) == (FIRST, [0, 1])


def test_a_returning_disk_has_the_log_of_an_earlier_topic_of_the_name(machine: Machine) -> None:
    machine.replica().log.request_start(4)
    machine.directories.checkpoints.write_recovery_points(machine.replicas)
    machine.fail(SECOND)
    machine.cluster.ask(DeleteTopics(("t",)))
    machine.create("t", FIRST)
    machine.write(2)
    machine.storage.mend()
    machine.start()
    assert (machine.home(), machine.offsets()) == (FIRST, [0, 1])
    assert machine.logs(SECOND) == ["t-0-stray"]


@pytest.fixture
def twice(machine: Machine) -> Machine:
    """The failed directory has a stale log of `t`. The replica was added again, and is the last copy."""
    machine.fail(SECOND)
    machine.settle()
    reassign(machine, 2)
    reassign(machine, 1, 2)
    machine.cluster.alter_isr(machine.cluster.proposal((2, 1)))
    machine.cluster.fence(2)
    machine.settle()
    machine.write(2)
    machine.storage.mend()
    return machine


def test_a_stale_log_on_a_returning_disk_does_not_count(twice: Machine) -> None:
    twice.start()
    assert (twice.home(), twice.offsets()) == (FIRST, [0, 1])
    assert twice.logs(SECOND) == ["t-0.old-stray"]


def test_a_stale_log_does_not_stand_in_for_an_offline_log(twice: Machine) -> None:
    twice.storage.fail(FIRST)
    twice.start()
    assert (twice.cluster.partition().leader, twice.cluster.partition().offline) == (-1, (1,))
    twice.storage.mend()
    twice.start()
    assert (twice.home(), twice.offsets()) == (FIRST, [0, 1])


def test_an_operators_copy_in_another_directory_is_refused(machine: Machine) -> None:
    machine.storage.put_back(
        machine.storage.contents()
        | {
            path.replace(SECOND, FIRST): data
            for path, data in machine.storage.contents(f"{SECOND}/t-0").items()
        }
    )
    with pytest.raises(AmbiguousLogError, match="disk-2/t-0: this partition is also in disk-1"):
        machine.start()


def test_only_the_failure_of_a_spare_disk_is_survived() -> None:
    states = DirectoryStates(("/a", "/a/b", "/c", "/d"), {"/a"}, may_go_offline=True)
    crowded = StorageError("/c/t-0/x", "Too many open files")
    crowded.__cause__ = OSError(errno.EMFILE, "Too many open files")
    fatal = (StorageError("/a/bc", ""), StorageError("/elsewhere", ""), StorageFullError("/c/x", ""), crowded)
    assert not any(map(states.survives, fatal))
    assert all(states.survives(StorageError(path, "")) for path in ("/a/b/t-0", "/a/b", "/c/x"))
    assert states.online == ("/a", "/d")
    last = DirectoryStates(("/a", "/b"), unusable={"/a": "gone"}, may_go_offline=True)
    assert not last.survives(StorageError("/b/x", ""))


def test_below_the_level_a_failure_stops_the_node(machine: Machine) -> None:
    machine.cluster.inherit(FeatureLevelRecord(CLUSTER_VERSION, 0))
    machine.settle()
    assert cordon(machine, FIRST) is ErrorCode.INVALID_CONFIG
    with pytest.raises(StorageError, match="Input/output error"):
        machine.fail(SECOND)
    with pytest.raises(KafkaError, match=r"failed log directory needs cluster\.version 5"):
        machine.start()


def test_a_cordoned_directory_gets_no_new_log(machine: Machine) -> None:
    assert cordon(machine, SECOND) is ErrorCode.NONE
    machine.create("new", SECOND)
    assert machine.home("new") == FIRST
    assert cordon(machine, SECOND, broker="") is ErrorCode.INVALID_REQUEST


def test_a_cordoned_broker_keeps_its_replicas_and_gets_no_others_20832(machine: Machine) -> None:
    cordon(machine, "*")
    machine.start()
    topics = (
        NewTopic("placed", 4, 1),
        NewTopic("wide", 1, 2),
        NewTopic("assigned", assignments=(ReplicaAssignment(0, (2, 1)),)),
    )
    placed, wide, assigned = machine.cluster.ask(CreateTopics(topics)).topics
    assert {each.replicas for each in machine.cluster.image.topics.get(placed.name).partitions} == {(2,)}
    assert wide.error_code is ErrorCode.INVALID_REPLICATION_FACTOR
    assert wide.error_message.endswith(
        "can receive new replicas. Broker 1 has only cordoned log directories."
    )
    assert assigned.error_message.endswith("broker 1, which has only cordoned log directories.")
    assert reassign(machine, 2, 1) is ErrorCode.NONE
    assert reassign(machine, 2) is ErrorCode.NONE
    assert reassign(machine, 2, 1) is ErrorCode.INVALID_REPLICA_ASSIGNMENT
    cordon(machine, None)
    assert reassign(machine, 2, 1) is ErrorCode.NONE


def test_the_oldest_wish_for_a_directory_is_forgotten() -> None:
    machine = Machine()
    for name in ("t", "u", *map(str, range(MAX_PREFERENCES - 1))):
        machine.directories.placement.prefer(name, 0, SECOND)
    machine.cluster.create("u", (1,))
    machine.settle()
    machine.create("v", FIRST)
    machine.cluster.create("t", (1,))
    machine.settle()
    assert (machine.home("t"), machine.home("u")) == (FIRST, SECOND)
