"""Creates restore points, and restores topics. Both may take hours, so only trouble ends the wait."""

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from kafkawire.private.backups import CREATE_BACKUP, CreateBackup, RestorePoint
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.backups.status import ask, backup_status, problem_lines
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import require_topic, wait_for_topic
from kraft.admin.operations.topics.sizes import replica_sizes

OnLook = Callable[[int, Sequence[str]], None]
"""Takes the bytes that have arrived, and the present problems."""

_PAUSE: Final = 0.2


class _Patience:
    """Ends a wait after `seconds` without good news."""

    def __init__(self, seconds: float, next_step: str) -> None:
        self._now = asyncio.get_running_loop().time
        self._seconds = seconds
        self._next_step = next_step
        self._since = self._now()

    async def pause(self, troubles: Sequence[str]) -> None:
        if not troubles:
            self._since = self._now()
        elif self._now() - self._since >= self._seconds:
            raise OperationError(FailureKind.UNAVAILABLE, troubles[0], self._next_step)
        await asyncio.sleep(_PAUSE)


async def create_restore_point(
    target: Target, patience: float, on_look: OnLook, *, despite_damage: bool = False
) -> RestorePoint:
    """Wait for a restore point with all that is acknowledged now.

    Gives up after `patience` seconds with a problem, or without progress. Known damage is such a problem.
    """
    waiting = _Patience(patience, "The brokers keep trying. See `kraft backups status`.")
    ticket = ""
    size = 0
    standstill = ""
    while True:
        before = size
        try:
            created = await ask(target, CREATE_BACKUP, CreateBackup(ticket, despite_damage))
            if created.restore_point is not None:
                return created.restore_point
            ticket = created.ticket
            problems = problem_lines(created.problems)
            standstill = (
                created.problems[0].message if created.problems else "the upload has not finished yet"
            )
            size = sum(saved.size for saved in (await backup_status(target)).topics)
        except OperationError as error:
            problems = _as_problem(error)
        on_look(size, problems)
        if not problems and size == before:
            problems = [standstill]
        await waiting.pause(problems)


async def wait_until_restored(target: Target, names: Sequence[str], patience: float, on_look: OnLook) -> None:
    """Wait until restored topics can be read. Gives up after `patience` seconds of a topic's own trouble."""
    arrived = 0
    for name in names:
        arrived = await _wait_for_logs(target, name, patience, on_look, arrived)


async def _wait_for_logs(target: Target, name: str, patience: float, on_look: OnLook, arrived: int) -> int:
    """`arrived` has the bytes of the earlier topics. The result also has this topic's."""
    waiting = _Patience(
        patience, shell_safe(t"The brokers keep trying, until you run `kraft topics delete {name}`.")
    )
    await wait_for_topic(target, name, lambda topic: topic is not None)
    size = 0
    while True:
        try:
            status = await backup_status(target)
            if any(saved.name == name and not saved.is_restoring for saved in status.topics):
                return arrived + size
            topic = await require_topic(target, name)
            size = sum(max(sizes.values()) for sizes in (await replica_sizes(target, [topic])).sizes.values())
            down = {
                broker for partition in topic.partitions for broker in partition.replicas
            } - target.cluster.brokers.keys()
            problems = [line for line in problem_lines(status.problems) if f" of {name} " in line]
            problems += (f"broker {broker_id} is down" for broker_id in sorted(down))
        except OperationError as error:
            problems = _as_problem(error)
        on_look(arrived + size, problems)
        await waiting.pause(problems)


def _as_problem(error: OperationError) -> list[str]:
    """An unavailable cluster is a problem that may end. Any other error is raised again."""
    if error.kind is not FailureKind.UNAVAILABLE:
        raise error
    return [error.reason]
