"""The one way to wait for a log that has answered `Busy`."""

import asyncio
from typing import TYPE_CHECKING

from logstore.busy import Busy

if TYPE_CHECKING:
    from replication.partition import LocalReplica


async def until_ready(busy: Busy, replica: LocalReplica | None = None) -> None:
    """Return when the change behind `busy` is over. Waiters go on in the order of their arrival.

    With `replica`, also return when that replica gets another role. A disk may hang for minutes, and a
    client must learn at once that another broker leads.
    """
    if busy.is_over:
        return
    wait = _Wait(None if replica is None else replica.role)
    busy.waiters[wait.end] = None
    if replica is not None:
        replica.watchers[wait] = None
    try:
        await wait.ended
    finally:
        busy.waiters.pop(wait.end, None)
        if replica is not None:
            replica.watchers.pop(wait, None)


class _Wait:
    def __init__(self, role: object) -> None:
        self._role = role
        self.ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def end(self) -> None:
        if not self.ended.done():
            self.ended.set_result(None)

    def notify(self, partition: LocalReplica) -> None:
        """See `Watcher`."""
        if partition.role is not self._role:
            self.end()
