"""The logs that wait for a sync, and the tasks that take them to the disk.

All requests for a log that arrive during its sync share its next sync. Different logs are synced at the same
time, because a disk serves simultaneous syncs with one flush of its cache.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence
from itertools import islice

from replication.partition import LocalReplica

SHARED_TRIP = 0.004
"""Seconds of syncs that one thread does in a row although other threads are idle.

On a fast disk, a trip to a thread costs more than the sync.
"""


class SyncQueue:
    """Runs up to `width` calls of `sync` at a time, each for at most `logs_per_sync` logs.

    `sync_seconds` gives the time that the disk has recently needed for one log.
    """

    def __init__(
        self,
        sync: Callable[[Sequence[LocalReplica]], Awaitable[None]],
        *,
        width: int,
        logs_per_sync: int,
        sync_seconds: Callable[[], float],
    ) -> None:
        self._sync = sync
        self._sync_seconds = sync_seconds
        self._width = width
        self._logs_per_sync = logs_per_sync
        self._waiting: dict[LocalReplica, None] = {}
        self._running: dict[LocalReplica, bool] = {}
        """The logs that are being synced, and whether each has asked for a further sync."""
        self._idle_workers: list[asyncio.Future[None]] = []

    def add(self, replica: LocalReplica) -> None:
        """Have a log synced, at least up to its present end."""
        if replica in self._running:
            self._running[replica] = True
            return
        if not self._waiting:
            self._wake_worker()
        self._waiting[replica] = None

    async def run(self) -> None:
        """Run until cancelled. Raises the errors of `sync`, in a group."""
        async with asyncio.TaskGroup() as group:
            for _ in range(self._width):
                group.create_task(self._work())

    async def _work(self) -> None:
        while True:
            while not self._waiting:
                woken = asyncio.get_running_loop().create_future()
                self._idle_workers.append(woken)
                await woken
            replicas = self._take_share()
            await self._sync(replicas)
            for replica in replicas:
                if self._running.pop(replica):
                    self._waiting[replica] = None

    def _take_share(self) -> list[LocalReplica]:
        """Take one worker's part of the waiting logs, and wake another worker for the rest."""
        free_workers = len(self._idle_workers) + 1
        even_share = math.ceil(len(self._waiting) / free_workers)
        quick_share = int(SHARED_TRIP / max(self._sync_seconds(), SHARED_TRIP / self._logs_per_sync))
        count = min(max(even_share, quick_share), self._logs_per_sync)
        replicas = list(islice(self._waiting, count))
        for replica in replicas:
            del self._waiting[replica]
            self._running[replica] = False
        if self._waiting:
            self._wake_worker()
        return replicas

    def _wake_worker(self) -> None:
        if self._idle_workers:
            woken = self._idle_workers.pop()
            if not woken.cancelled():  # the broker is stopping
                woken.set_result(None)
