"""Replicas move between log directories. The numbers name bugs of Apache Kafka."""

import asyncio
import contextlib
import itertools
import random

import pytest

from chaos.cluster.machines.failing_disks import FailingStorage
from chaos.simulation.disk import PowerLossError
from kafkawire.records import build_batch
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.disk.storage import StorageFullError
from logstore.log import Log
from logstore.steps import run
from metadata.controller.commands.all_commands import DeleteTopics
from tests.broker.disks.two_disks import FIRST, SECOND, Machine
from tests.waiting import until

KEPT = [1, 2, 3, 4]


class CrowdedStorage(FailingStorage):
    """A disk on which a rename can fail for lack of space."""

    no_room_for: tuple[str, ...] = ()
    """The endings of the new names that need a block, on a disk that has none."""

    def rename(self, old: str, new: str) -> None:
        if new.endswith(self.no_room_for):
            raise StorageFullError(new, "No space left on device")
        super().rename(old, new)


def filled(seed: int = 1, **configs: str) -> Machine:
    """The only replica of `t` lies in the first directory. Its two segments have the synced offsets KEPT."""
    machine = Machine(CrowdedStorage(random.Random(seed)))
    machine.create("t", FIRST, **configs)
    machine.write(5)
    machine.replica().log.request_start(1)
    machine.sync()
    machine.directories.checkpoints.write_recovery_points(machine.replicas)
    return machine


async def test_a_replica_goes_on_in_the_target_and_readers_notice_nothing_19571() -> None:
    machine = filled()
    replica = machine.replica()
    being_sent = replica.log.read(1, 1000, up_to=5)
    being_synced = replica.log.files_to_sync()
    before = being_sent.bytes()
    machine.moves.request(replica, SECOND)
    assert machine.moves.future_of(replica) == (SECOND, 0, 5)
    await machine.finish_moves()
    assert (machine.logs(FIRST), machine.logs(SECOND)) == ([], ["t-0"])
    assert machine.replica() is replica
    assert being_sent.bytes() == before
    for file in being_synced:
        file.sync()
    machine.write(3)
    machine.start()
    assert (machine.home(), machine.offsets()) == (SECOND, [*KEPT, 5, 6, 7])


@pytest.mark.parametrize("power_lost", [False, True])
async def test_a_stop_at_any_file_operation_leaves_the_replica_complete_16082(power_lost: bool) -> None:
    for operations in itertools.count():
        machine = filled(operations)
        machine.moves.request(machine.replica(), SECOND)
        machine.storage.lose_power_after(operations)
        with contextlib.suppress(PowerLossError):
            await machine.finish_moves()
            break
        if power_lost:
            machine.storage.crash()
        machine.start()
        assert machine.offsets() == KEPT, operations
        machine.write(1)
        await machine.finish_moves()
        assert machine.offsets() == [*KEPT, 5]
        assert not machine.states.offline
        assert not any(name.endswith("-future") for name in machine.logs(SECOND))
    assert operations > 30


@pytest.mark.parametrize("failing", [FIRST, SECOND])
async def test_a_failure_at_any_file_operation_loses_no_record_16297(failing: str) -> None:
    """The failed disk returns while the other disk is away, so a stale copy would get its chance."""
    for operations in itertools.count():
        machine = filled()
        machine.moves.request(machine.replica(), SECOND)
        machine.storage.fail(failing, after=operations)
        await machine.finish_moves()
        if not machine.states.offline:
            break
        assert list(machine.states.offline) == [failing]
        run(machine.replicas.change_roles())
        expected = list(KEPT)
        if machine.replicas.get("t", 0) is not None:
            machine.write(1)
            expected.append(5)
        machine.storage.fail(FIRST if failing == SECOND else SECOND)
        machine.start()
        if machine.cluster.partition().has_leader:
            assert machine.offsets() == expected, operations
            machine.write(1)
            expected.append(expected[-1] + 1)
        machine.storage.mend()
        machine.start()
        assert (machine.cluster.partition().leader, machine.offsets()) == (1, expected), operations
    assert operations > 1


async def test_an_unfinished_copy_never_counts() -> None:
    machine = filled()
    machine.cluster.start(2)
    async with copying(machine):
        pass
    machine.replace_disk(FIRST)
    machine.start()
    assert machine.offsets() == []


@contextlib.asynccontextmanager
async def copying(machine: Machine):
    """Within the block, the move of `t` has copied its first segment, and waits for its throttle."""

    async def has_begun() -> bool:
        return any(name.endswith(".log") for name in machine.storage.contents(SECOND))

    machine.rate = 1.0
    machine.moves.request(machine.replica(), SECOND)
    running = asyncio.create_task(machine.moves.run())
    await until(has_begun)
    yield
    running.cancel()
    await asyncio.wait([running])
    machine.rate = float("inf")


async def test_a_cancelled_move_lets_compaction_go_on_16709() -> None:
    machine = filled()
    async with copying(machine):
        assert machine.replica().log.is_moving
        machine.moves.request(machine.replica(), FIRST)
    assert not machine.replica().log.is_moving
    assert (len(machine.moves), machine.logs(SECOND)) == (0, [])


async def test_a_move_outlasts_a_change_of_role_9750() -> None:
    machine = filled()
    async with copying(machine):
        machine.cluster.fence(1)
        machine.apply()
    await machine.finish_moves()
    machine.settle()
    machine.write(1)
    assert (machine.home(), machine.offsets(), machine.replica().log.is_moving) == (SECOND, [*KEPT, 5], False)


async def test_a_move_ends_with_its_topic() -> None:
    machine = filled()
    async with copying(machine):
        machine.cluster.ask(DeleteTopics(("t",)))
        machine.settle()
    await machine.finish_moves()
    assert machine.logs(FIRST) == machine.logs(SECOND) == []


async def test_a_move_to_a_full_disk_is_given_up() -> None:
    machine = filled()
    machine.moves.request(machine.replica(), SECOND)
    machine.storage.capacity = machine.storage.used + 100
    await machine.finish_moves()
    assert (machine.home(), machine.logs(SECOND), machine.states.offline) == (FIRST, [], {})


@pytest.mark.parametrize("endings", [("-stray",), ("-delete",), ("-stray", "-delete")])
async def test_a_swap_without_room_for_a_name_leaves_the_replica_online(endings: tuple[str, ...]) -> None:
    machine = filled()
    machine.moves.request(machine.replica(), SECOND)
    machine.storage.no_room_for = endings
    await machine.finish_moves()
    machine.settle()
    machine.write(1)
    assert (machine.home(), machine.offsets(), machine.logs(SECOND)) == (FIRST, [*KEPT, 5], [])


def test_a_topic_is_deleted_without_room_for_a_name() -> None:
    machine = filled()
    machine.storage.no_room_for = ("-delete",)
    machine.cluster.ask(DeleteTopics(("t",)))
    machine.settle()
    assert (machine.logs(FIRST), machine.states.offline) == ([], {})


@pytest.mark.parametrize("failing", [FIRST, SECOND])
async def test_a_recreated_topic_gets_no_records_from_a_failed_swap(failing: str) -> None:
    for operations in itertools.count():
        machine = filled()
        machine.moves.request(machine.replica(), SECOND)
        machine.storage.fail(failing, after=operations)
        await machine.finish_moves()
        if not machine.states.offline:
            break
        machine.settle()
        machine.cluster.ask(DeleteTopics(("t",)))
        machine.settle()
        machine.create("t", FIRST)
        assert machine.offsets() == [], operations
    assert operations > 1


async def test_the_checkpoints_of_an_earlier_stay_do_not_return_8362() -> None:
    machine = filled()
    machine.moves.request(machine.replica(), SECOND)
    await machine.finish_moves()
    log = machine.replica().log
    log.reset_to(0)
    machine.directories.checkpoints.log_truncated(machine.replica())
    machine.replica().high_watermark = 0
    machine.write(2)
    machine.moves.request(machine.replica(), FIRST)
    await machine.finish_moves()
    machine.start()
    assert (machine.home(), machine.offsets()) == (FIRST, [0, 1])


def change_somehow(log: Log, rng: random.Random, epoch: int) -> None:
    match rng.randrange(12):
        case 0:
            log.truncate_to(rng.randint(log.start_offset, log.end_offset))
        case 1:
            log.request_start(rng.randint(log.start_offset, log.end_offset))
            log.apply_retention(1000, log.end_offset)
        case 2:
            for file in log.files_to_sync():
                file.sync()
            log.synced_to(log.end_offset)
            run(log.compaction.clean(log.end_offset, 10**6, memory=10_000))
        case 3 if rng.random() < 0.2:
            log.reset_to(log.end_offset + 1)
        case 4:
            log.compaction.adopt_purges(rng.randint(0, log.end_offset))
        case _:
            value = rng.choice((None, rng.randbytes(rng.randrange(40))))
            log.append_as_leader(build_batch([(1000, b"%d" % rng.randrange(4), value)]), epoch, 1000)


@pytest.mark.parametrize("seed", range(30))
def test_the_last_round_makes_the_copy_exact_whatever_the_log_did_8002(seed: int) -> None:
    rng = random.Random(seed)
    epochs = itertools.count()
    storage = MemoryStorage(rng)
    config = LogConfig(segment_bytes=250, cleanup_policy="compact,delete", delete_retention_ms=0)
    log = Log.open(storage, "old", config, now_ms=1000)
    for _ in range(30):
        change_somehow(log, rng, next(epochs))
    storage.make_directory("new")
    copy = log.copy_to("new")
    for _ in range(3):
        for step in copy.steps(chunk=60):
            if rng.random() < 0.2:
                change_somehow(log, rng, next(epochs))
            if step is not None:
                step()
    run(copy.steps())
    assert (copy.work_left, copy.offset_lag, copy.size) == (0, 0, log.size)

    def files(directory: str) -> dict[str, bytes]:
        names = [name for name in storage.list(directory) if not name.endswith(".deleted")]
        return {name: storage.open(f"{directory}/{name}").read_at(0, 10**6) for name in names}

    expected = files("old")
    storage.crash()
    assert files("new") == expected


async def test_a_replica_outside_the_isr_moves_to_a_new_disk() -> None:
    """A follower with a full disk cannot join the ISR before its move."""
    machine = Machine()
    machine.start((FIRST,))
    machine.cluster.start(2)
    machine.create("t", FIRST, 2)
    machine.write(5)
    machine.start((FIRST, SECOND))
    assert machine.cluster.partition().isr == (2,)
    machine.moves.request(machine.replica(), SECOND)
    await machine.finish_moves()
    assert (machine.home(), machine.offsets()) == (SECOND, [0, 1, 2, 3, 4])

    machine.replace_disk(SECOND)
    machine.start((FIRST, SECOND))
    (member,) = machine.cluster.partition().former_isr
    assert not set(member.log_dirs) <= set(machine.ids.values())  # the copy counts as lost


async def test_a_swap_without_room_for_the_last_name_keeps_the_only_log() -> None:
    machine = filled()
    machine.moves.request(machine.replica(), SECOND)
    machine.storage.no_room_for = ("/t-0",)
    await machine.finish_moves()
    machine.storage.no_room_for = ()
    machine.start()
    assert (machine.home(), machine.offsets()) == (SECOND, KEPT)
