"""A broker's log directories after a power loss that takes everything unsynced."""

from __future__ import annotations

import itertools
from uuid import UUID

import pytest

from chaos.cluster.machines.failing_disks import FailingStorage
from kraft.server.broker.disks.shortened_logs import ShortenedLogs
from logstore.checkpoints import RECOVERY_POINTS, read_offsets
from metadata.controller.commands.all_commands import DeleteTopics
from tests.broker.disks.two_disks import FIRST, SECOND, Machine
from tests.power_losses import NoLuck, either_order, lose_power


def with_five_records() -> Machine:
    machine = Machine(FailingStorage(NoLuck()))
    machine.create("t", FIRST)
    machine.write(5)
    machine.replica().log.request_start(1)
    machine.sync()
    machine.directories.checkpoints.write_recovery_points(machine.replicas)
    return machine


def recovery_point(machine: Machine) -> int:
    return (read_offsets(machine.storage, FIRST, RECOVERY_POINTS) or {}).get(("t", 0), 0)


def truncate(machine: Machine) -> None:
    machine.replica().log.truncate_to(2)
    machine.directories.checkpoints.log_truncated(machine.replica())


@either_order
async def test_a_truncation_lowers_the_recovery_point(keeps_names: bool) -> None:
    machine = with_five_records()
    truncate(machine)
    lose_power(machine.storage, keeps_names=keeps_names)
    assert recovery_point(machine) == 2


async def test_a_truncation_on_a_full_disk_removes_the_recovery_point() -> None:
    machine = with_five_records()
    machine.storage.capacity = 0
    truncate(machine)
    lose_power(machine.storage)
    assert recovery_point(machine) == 0


async def test_the_mark_of_a_shortened_log() -> None:
    machine = with_five_records()
    log = machine.replica().log
    ShortenedLogs(machine.storage).mark_directory(log.directory)
    lose_power(machine.storage)
    shortened = ShortenedLogs(machine.storage)
    shortened.note(UUID(int=1), 0, log, 0)
    assert shortened.take()


async def test_a_moved_log() -> None:
    machine = with_five_records()
    machine.moves.request(machine.replica(), SECOND)
    await machine.finish_moves()
    lose_power(machine.storage)
    assert (machine.logs(FIRST), machine.logs(SECOND)) == ([], ["t-0"])
    machine.start()
    assert machine.offsets() == [1, 2, 3, 4]


async def test_the_loser_of_two_copies_does_not_return() -> None:
    """The winner's mark `moved-in` goes, so a later start could not choose again."""
    machine = with_five_records()
    old = machine.storage.contents(f"{FIRST}/t-0")
    machine.moves.request(machine.replica(), SECOND)
    await machine.finish_moves()
    machine.storage.put_back(machine.storage.contents() | old | {f"{SECOND}/t-0/moved-in": b""})
    machine.start()
    lose_power(machine.storage)
    assert not machine.storage.exists(f"{FIRST}/t-0")


@pytest.mark.parametrize("failing", [FIRST, SECOND])
async def test_the_remains_of_a_failed_swap_do_not_return_beside_a_new_log(failing: str) -> None:
    for operations in itertools.count():
        machine = with_five_records()
        machine.moves.request(machine.replica(), SECOND)
        machine.storage.fail(failing, after=operations)
        await machine.finish_moves()
        if not machine.states.offline:
            return
        machine.storage.settle_names()
        machine.settle()
        machine.cluster.ask(DeleteTopics(("t",)))
        machine.settle()
        machine.create("t", FIRST)
        old = machine.storage.contents(f"{machine.home()}/t-0").keys()
        lose_power(machine.storage)
        assert machine.storage.contents(f"{machine.home()}/t-0").keys() <= old, operations
