"""Makes heavy writers wait while a disk is behind, so that the event loop need not wait in a write.

A *round* is the time in which a disk writes one piece. In each round, each writer has a small share of
bytes. A writer that exceeds its share waits until the disk has caught up. A writer is a producer's
connection, a follower's stream, or a mirror's fetcher.
"""

import asyncio
from collections import Counter
from typing import Final

from logstore.system.write_back import PIECE

LARGEST_SHARE: Final = 128 << 10
"""Bytes. The shares of many writers are smaller, and add up to a part of a piece."""
LONGEST_WAIT: Final = 2.0
"""Seconds. A waiting writer's other requests wait too, and a hanging disk must not hold those for ever."""


class DiskWaits:
    """The waiting writers of one broker."""

    def __init__(self) -> None:
        self.behind: set[str] = set()
        """The log directories whose disks are behind. While the set is empty, no writer calls `charge`."""
        self._written: Counter[int] = Counter()
        self._waiting: dict[asyncio.Future[None], tuple[str | None, asyncio.TimerHandle]] = {}

    def charge(self, writer: object, size: int, path: str | None = None) -> asyncio.Future[None] | None:
        """Count `size` bytes for a log directory, or for all. Returns the writer's wait, if it must wait."""
        if not self._is_behind(path):
            return None
        self._written[id(writer)] += size
        if self._written[id(writer)] <= min(LARGEST_SHARE, PIECE // 2 // len(self._written)):
            return None
        loop = asyncio.get_running_loop()
        wait: asyncio.Future[None] = loop.create_future()
        self._waiting[wait] = path, loop.call_later(LONGEST_WAIT, self._end, wait)
        return wait

    def next_round(self) -> None:
        """Renew the shares, and release the writers whose disks have caught up."""
        self._written.clear()
        for wait in [waiter for waiter, (path, _) in self._waiting.items() if not self._is_behind(path)]:
            self._end(wait)

    def release_all(self) -> None:
        """End every wait."""
        for wait in tuple(self._waiting):
            self._end(wait)

    def _is_behind(self, path: str | None) -> bool:
        return bool(self.behind) if path is None else path in self.behind

    def _end(self, wait: asyncio.Future[None]) -> None:
        _, timer = self._waiting.pop(wait)
        timer.cancel()
        if not wait.cancelled():
            wait.set_result(None)
