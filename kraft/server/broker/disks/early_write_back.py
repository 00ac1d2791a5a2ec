"""Writes appended bytes to their disks before the kernel would throttle the event loop's writes.

1. Logs report their appends to their directory's `DirtyRanges`.
2. Far below the throttle, nothing happens: the kernel writes in its own time.
3. Nearer to the throttle, a thread writes the oldest ranges, a piece at a time. That is no sync.
4. If the dirty pages still grow, heavy writers wait (`disk_waits`).
"""

import asyncio

from kraft.server.broker.disks.dirty_ranges import DirtyRanges
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.disks.log_syncs import LogSyncs
from kraft.server.broker.part import Part


class EarlyWriteBack(Part):
    """Runs one task for each log directory, so that a slow disk delays no other disk."""

    def __init__(self, directories: LogDirectories, syncs: LogSyncs) -> None:
        self._directories = directories
        self._syncs = syncs

    async def run(self) -> None:
        """Run until cancelled, or until every directory has failed."""
        async with asyncio.TaskGroup() as group:
            for ranges in self._directories.dirty.values():
                group.create_task(self._write(ranges))

    def roles_changed(self) -> None:
        """Let waiting producers learn that their leader has changed."""
        self._directories.waits.release_all()

    async def _write(self, ranges: DirtyRanges) -> None:
        waits = self._directories.waits
        try:
            while await ranges.has_grown.wait() and ranges.path in self._directories.states.online:
                pages = await self._syncs.write_back(ranges.take())
                if pages is None:
                    return
                ranges.measured(pages)
                waits.next_round()
        finally:
            waits.behind.discard(ranges.path)
            waits.next_round()
