"""Runs one watcher for all pages, and only while pages poll."""

import asyncio
from typing import Final

from kraft.admin.operations.queues.delay_topics import DelayTopics
from kraft.admin.operations.target import Target
from kraft.admin.operations.watching.watcher import ClusterView, ClusterWatcher

EFFORT: Final = 0.4
"""An open page may cost 2 % of a core, of which its requests and the browser take about half."""
MOST_SCHEDULED: Final = 200_000
"""Limit of the scheduled tasks in memory."""
DELAY_TOPIC_SECONDS: Final = 2.0
"""Time that a request may spend on delay topics. The next request reads on."""


class SharedSampling:
    """Watches the cluster until `linger` seconds after the latest call of `view`. Samples outlast a pause."""

    def __init__(self, target: Target, linger: float) -> None:
        self.watcher = ClusterWatcher(target, EFFORT)
        self.delay_topics = DelayTopics(target, MOST_SCHEDULED)
        self._linger = linger
        self._watching: asyncio.Task[None] | None = None
        self._wanted_until = 0.0
        self._refreshing = asyncio.Lock()
        self._changes = 0
        self._changes_seen = 0

    @property
    def is_running(self) -> bool:
        return self._watching is not None and not self._watching.done()

    def invalidate(self) -> None:
        """Make the next call of `view` wait for a new sample."""
        self._changes += 1

    async def view(self, *, fresh: bool = False) -> ClusterView:
        """The latest view. After a pause or a change, concurrent calls wait for the same new sample."""
        if fresh:
            self.invalidate()
        needed = self._changes
        async with self._refreshing:
            if self._changes_seen < needed or not self.is_running:
                changes = self._changes
                await self.watcher.refresh()
                self._changes_seen = changes
            self._wanted_until = asyncio.get_running_loop().time() + self._linger
            if not self.is_running:
                self._watching = asyncio.create_task(self._watch())
        return await self.watcher.current()

    async def _watch(self) -> None:
        async with asyncio.TaskGroup() as group:
            rounds = group.create_task(self.watcher.run())
            while (left := self._wanted_until - asyncio.get_running_loop().time()) > 0:
                await asyncio.wait([rounds], timeout=left)
            rounds.cancel()

    async def close(self) -> None:
        if self._watching is not None:
            self._watching.cancel()
            await asyncio.wait([self._watching])
