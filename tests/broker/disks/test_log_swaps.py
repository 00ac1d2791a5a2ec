"""The last step of a move between log directories syncs in threads, while the replica takes appends."""

import asyncio
import contextlib
import itertools
import random
import threading
from collections.abc import Callable

import pytest

from chaos.cluster.machines.failing_disks import FailingStorage
from chaos.simulation.disk import PowerLossError
from metadata.controller.commands.all_commands import DeleteTopics
from tests.broker.disks.two_disks import FIRST, SECOND, Machine
from tests.waiting import until


class LateRenames(FailingStorage):
    """A power loss undoes the unsynced names of one disk only. Syncs in threads call `during_sync`."""

    def __init__(self, rng: random.Random) -> None:
        super().__init__(rng)
        self.during_sync: Callable[[], None] = lambda: None
        self.syncs_on_loop = 0
        self._loop = asyncio.get_running_loop()

    def sync(self, path, inode) -> None:
        self._let_loop_act()
        super().sync(path, inode)

    def sync_directory(self, directory: str) -> None:
        self._let_loop_act()
        super().sync_directory(directory)

    def _let_loop_act(self) -> None:
        async def act() -> None:
            self.during_sync()

        if threading.current_thread() is threading.main_thread():
            self.syncs_on_loop += 1
        else:
            asyncio.run_coroutine_threadsafe(act(), self._loop).result()

    def lose_power(self, forgetful: str) -> None:
        self.settle_names(FIRST if forgetful == SECOND else SECOND)
        self.crash()

    def _draw_kept_names(self, changes: int) -> int:
        return 0


def moving(seed: int = 1) -> Machine:
    """The only replica of `t` has the synced offsets 1 to 4, and is about to move."""
    machine = Machine(LateRenames(random.Random(seed)))
    machine.create("t", FIRST)
    machine.write(5)
    machine.replica().log.request_start(1)
    machine.sync()
    machine.directories.checkpoints.write_recovery_points(machine.replicas)
    machine.moves.request(machine.replica(), SECOND)
    return machine


def has_stray(machine: Machine) -> bool:
    return any(name.endswith("-stray") for name in machine.storage.list(SECOND))


def once_beside_the_stray_log(machine: Machine, act: Callable[[], object]) -> list[object]:
    results = []

    def during_sync() -> None:
        if has_stray(machine) and not results:
            results.append(act())

    machine.storage.during_sync = during_sync
    return results


async def test_appends_go_on_and_only_their_commit_waits() -> None:
    machine = moving()
    replica = machine.replica()
    lags = []

    def write() -> None:
        if len(lags) < 20 or replica.holds.on_commits:  # a write at every sync would outrun the copy
            machine.write(1)
            lags.append(replica.log.end_offset - replica.high_watermark)

    machine.storage.during_sync = write
    machine.storage.syncs_on_loop = 0
    await machine.finish_moves()
    assert machine.storage.syncs_on_loop == 1  # a log without a broker does its owed sync at once
    assert lags[0] == 0 < lags[-1]
    assert replica.high_watermark == replica.log.end_offset == 5 + len(lags)
    machine.storage.during_sync = lambda: None
    machine.sync()
    machine.storage.lose_power(SECOND)
    machine.start()
    assert (machine.home(), machine.offsets()) == (SECOND, list(range(1, 5 + len(lags))))
    assert not machine.storage.exists(f"{SECOND}/t-0/moved-in")


@pytest.mark.parametrize("forgetful", [None, FIRST, SECOND])
@pytest.mark.long
async def test_a_stop_at_any_point_loses_no_acknowledged_record(forgetful: str | None) -> None:
    """A kill loses no record at all. A power loss spares the records that are synced and committed."""
    for operations in itertools.count():
        machine = moving(operations)
        replica = machine.replica()
        storage = machine.storage
        promised = [5]

        def write(machine=machine, replica=replica, promised=promised) -> None:
            if replica.log.end_offset < 9 or replica.holds.on_commits:
                machine.write(1)
                machine.sync()
                promised.append(replica.high_watermark if forgetful else replica.log.end_offset)

        storage.during_sync = write
        storage.lose_power_after(operations * 3)
        with contextlib.suppress(PowerLossError):
            await machine.finish_moves()
            break
        storage.during_sync = lambda: None
        if forgetful:
            storage.lose_power(forgetful)
        machine.start()
        if forgetful and (torn_at := machine.replica().log.torn_at) is not None:
            machine.replica().log.truncate_to(torn_at)  # as a leader does if no replica has the batch
        offsets = machine.offsets()
        assert offsets == list(range(1, max(promised[-1], offsets[-1] + 1))), operations
        assert not machine.replica().log.integrity.damaged
    assert operations > 30


async def test_the_moved_log_counts_if_a_power_loss_brings_the_old_log_back() -> None:
    machine = moving()

    def lose_power() -> None:
        if machine.home() == SECOND:
            raise PowerLossError

    machine.storage.during_sync = lose_power
    with pytest.raises(PowerLossError):
        await machine.finish_moves()
    machine.storage.during_sync = lambda: None
    machine.storage.lose_power(FIRST)
    assert machine.logs(FIRST) == machine.logs(SECOND) == ["t-0"]
    machine.start()
    assert (machine.home(), machine.offsets(), machine.logs(FIRST)) == (
        SECOND,
        [1, 2, 3, 4],
        ["t-0.old-stray"],
    )


async def test_a_log_that_did_more_than_grow_is_copied_again() -> None:
    machine = moving()
    done = once_beside_the_stray_log(machine, lambda: machine.replica().log.request_start(3))
    await machine.finish_moves()
    machine.storage.lose_power(SECOND)
    machine.start()
    assert (len(done), machine.home(), machine.offsets(), machine.logs(SECOND)) == (
        1,
        SECOND,
        [3, 4],
        ["t-0"],
    )


async def test_the_target_keeps_the_checkpoints_of_a_log_that_has_yet_to_arrive() -> None:
    machine = moving()
    checkpoints = machine.directories.checkpoints
    done = once_beside_the_stray_log(machine, lambda: checkpoints.write_recovery_points(machine.replicas))
    await machine.finish_moves()
    machine.start()
    assert (len(done), machine.home(), machine.replica().log.recovery_point) == (1, SECOND, 5)


async def test_a_move_that_is_cancelled_during_the_swap_leaves_no_second_log() -> None:
    machine = moving()
    replica = machine.replica()
    once_beside_the_stray_log(machine, lambda: (machine.write(1), machine.moves.request(replica, FIRST)))
    await machine.finish_moves()
    assert (machine.home(), machine.logs(SECOND), replica.high_watermark) == (FIRST, [], 6)


async def test_a_topic_that_is_deleted_during_the_swap_leaves_no_log() -> None:
    machine = moving()
    once_beside_the_stray_log(machine, lambda: (machine.cluster.ask(DeleteTopics(("t",))), machine.settle()))
    await machine.finish_moves()
    assert machine.logs(FIRST) == machine.logs(SECOND) == []


async def test_a_broker_that_stops_finishes_the_swap() -> None:
    machine = moving()
    running = asyncio.create_task(machine.moves.run())
    once_beside_the_stray_log(machine, lambda: (machine.write(1), running.cancel()))
    await until(running.done)
    assert (machine.home(), machine.logs(FIRST), machine.replica().high_watermark) == (SECOND, [], 6)
