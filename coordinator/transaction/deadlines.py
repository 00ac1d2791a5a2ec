"""Tracks one deadline per key."""

import heapq
from collections.abc import Iterator
from typing import Final

from coordinator.decision import FOREVER

_FEW: Final = 64
"""Stale entries that may stay in the heap before it is rebuilt."""


class Deadlines:
    """A heap of deadlines. Replaced entries stay until they reach the top."""

    __slots__ = ("_at", "_heap")

    def __init__(self) -> None:
        self._at: dict[str, float] = {}
        self._heap: list[tuple[float, str]] = []

    def __len__(self) -> int:
        return len(self._at)

    def set(self, key: str, at: float) -> None:
        """Set or replace the deadline of `key`."""
        self._at[key] = at
        heapq.heappush(self._heap, (at, key))
        if len(self._heap) > 2 * len(self._at) + _FEW:
            self._heap = [(when, name) for name, when in self._at.items()]
            heapq.heapify(self._heap)

    def clear(self, key: str) -> None:
        """Remove the deadline of `key`."""
        self._at.pop(key, None)

    def next(self) -> float:
        """The earliest deadline; FOREVER if there is none."""
        heap = self._heap
        while heap:
            at, key = heap[0]
            if self._at.get(key) == at:
                return at
            heapq.heappop(heap)
        return FOREVER

    def due(self, now: float) -> Iterator[str]:
        """Yield and remove the expired keys, earliest first."""
        while self.next() <= now:
            _, key = heapq.heappop(self._heap)
            del self._at[key]
            yield key
