"""A broker's log directories after a power loss that takes everything unsynced."""

import itertools
from collections.abc import Callable
from uuid import UUID

import pytest

from chaos.cluster.machines.failing_disks import FailingStorage
from chaos.simulation.disk import PowerLossError
from kraft.server.broker.disks.shortened_logs import ShortenedLogs
from logstore.checkpoints import LOG_STARTS, RECOVERY_POINTS, read_offsets
from metadata.controller.commands.all_commands import DeleteTopics
from tests.broker.disks.two_disks import FIRST, SECOND, Machine
from tests.power_losses import NoLuck, either_order, lose_power
from tests.served_logs import serve


def with_five_records() -> Machine:
    machine = Machine(FailingStorage(NoLuck()))
    machine.create("t", FIRST)
    machine.write(5)
    machine.replica().log.request_start(1)
    machine.sync()
    machine.directories.checkpoints.write_recovery_points(machine.replicas)
    return machine


def stop() -> None:
    raise PowerLossError


def after_rename(machine: Machine, ending: str, act: Callable[[], object]) -> None:
    """Act whenever a directory has got a name with this ending."""
    rename = machine.storage.rename

    def rename_and_act(old: str, new: str) -> None:
        rename(old, new)
        if new.endswith(ending):
            act()

    machine.storage.rename = rename_and_act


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


async def test_a_stray_copy_is_complete_when_the_old_log_goes() -> None:
    """Only the old log's removal reaches its disk."""
    machine = with_five_records()
    after_rename(machine, "-delete", stop)
    machine.moves.request(machine.replica(), SECOND)
    with pytest.raises(PowerLossError):
        await machine.finish_moves()
    machine.storage.settle_names(FIRST)
    lose_power(machine.storage)
    (stray,) = (name for name in machine.storage.list(SECOND) if name.startswith("t-"))
    assert read_offsets(machine.storage, f"{SECOND}/{stray}", LOG_STARTS) == {("t", 0): 1}
    machine.start()
    assert machine.offsets() == [1, 2, 3, 4]


async def test_a_moved_log_has_its_name_while_its_own_changes_still_wait() -> None:
    machine = with_five_records()
    after_rename(machine, "/t-0", lambda: serve(machine.replica().log))
    machine.moves.request(machine.replica(), SECOND)
    await machine.finish_moves()
    lose_power(machine.storage)
    assert machine.logs(SECOND) == ["t-0"]


async def test_the_copy_of_a_cancelled_move_does_not_return_as_a_stray_log() -> None:
    machine = with_five_records()
    after_rename(machine, "-stray", lambda: machine.moves.request(machine.replica(), FIRST))
    machine.moves.request(machine.replica(), SECOND)
    await machine.finish_moves()
    lose_power(machine.storage)
    assert not [name for name in machine.storage.list(SECOND) if name.endswith("-stray")]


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


async def test_the_remains_of_a_failed_swap_do_not_return_in_place_of_a_new_log() -> None:
    for operations in itertools.count():
        machine = Machine(FailingStorage(NoLuck()))  # without checkpoints, whose correction would sync too
        machine.create("t", FIRST)
        machine.write(1)
        machine.sync()
        machine.moves.request(machine.replica(), SECOND)
        machine.storage.fail(SECOND, after=operations)
        await machine.finish_moves()
        if not machine.states.offline:
            return
        machine.storage.settle_names()
        machine.settle()
        machine.cluster.ask(DeleteTopics(("t",)))
        machine.settle()
        machine.create("t", FIRST)
        set_aside = {name for name in machine.storage.list(FIRST) if name.endswith("-stray")}
        lose_power(machine.storage)
        assert set_aside <= set(machine.storage.list(FIRST)), operations
