"""Renders and caches the parts of a scrape."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Final

from kraft.server.metrics.exposition import Exposition
from kraft.server.metrics.naming import NameFamily

CACHE_FACTOR: Final = 20
"""A text is kept for this many times the CPU time of its rendering, so a small cluster's text is fresh."""
LONGEST_CACHE: Final = 5.0
"""Seconds."""


class MetricsScope:
    """The text of some collectors. Concurrent scrapes take turns, and share a cached text."""

    def __init__(self, names: NameFamily, longest_cache: float = LONGEST_CACHE) -> None:
        self.collectors: list[Callable[[Exposition], Awaitable[None]]] = []
        self.dropped = 0
        """Samples that the latest text lacks because of a limit."""
        self._names = names
        self._longest_cache = longest_cache
        self._rendering = asyncio.Lock()
        self._cached: list[bytes] | None = None

    async def text(self) -> list[bytes]:
        """The scope's text, in pieces."""
        async with self._rendering:
            if self._cached is not None:
                return self._cached
            began = time.thread_time()
            out = Exposition(self._names)
            for collect in self.collectors:
                await collect(out)
            pieces = await out.finish()
            self.dropped = out.dropped
            if self._longest_cache:
                self._cached = pieces
                seconds = min(self._longest_cache, CACHE_FACTOR * (time.thread_time() - began))
                asyncio.get_running_loop().call_later(seconds, self._expire)
            return pieces

    def _expire(self) -> None:
        self._cached = None
