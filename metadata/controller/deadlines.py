"""Finds the earliest of many deadlines that are usually postponed, such as the ends of sessions."""

from collections.abc import Iterator
from heapq import heappop, heappush, heapreplace
from math import inf


class Deadlines:
    """A deadline for each id. Postponing is free: an entry of the heap is corrected when it is on top."""

    def __init__(self) -> None:
        self._deadlines: dict[int, float] = {}
        self._heap: list[tuple[float, int]] = []
        self._queued: dict[int, float] = {}
        """The time of each id's valid entry in the heap, which is never later than its deadline."""

    def put(self, key: int, deadline: float) -> None:
        """Set or move a deadline."""
        self._deadlines[key] = deadline
        if deadline < self._queued.get(key, inf):
            self._queued[key] = deadline
            heappush(self._heap, (deadline, key))

    def drop(self, key: int) -> None:
        """Forget a deadline, if there is one."""
        self._deadlines.pop(key, None)
        self._queued.pop(key, None)

    def earliest(self) -> float:
        """Infinity without deadlines."""
        heap = self._heap
        while heap:
            queued, key = heap[0]
            if self._queued.get(key) != queued:
                heappop(heap)
            elif (deadline := self._deadlines[key]) > queued:
                self._queued[key] = deadline
                heapreplace(heap, (deadline, key))
            else:
                return queued
        return inf

    def due(self, now: float) -> list[int]:
        """The ids whose deadlines have come, in ascending order. They keep their deadlines."""
        if self.earliest() > now:
            return []
        return sorted({key for key in self._queued_until(now) if self._deadlines.get(key, inf) <= now})

    def _queued_until(self, now: float) -> Iterator[int]:
        heap = self._heap
        positions = [0]
        while positions:
            position = positions.pop()
            if position < len(heap) and heap[position][0] <= now:
                yield heap[position][1]
                positions += (2 * position + 1, 2 * position + 2)
