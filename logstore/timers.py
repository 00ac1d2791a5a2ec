"""Deadlines that are usually postponed before they expire, such as session timeouts and expiries.

A check for expiry costs as much as the deadlines that are due, however many others there are.
"""

from collections.abc import Hashable, Iterator
from heapq import heapify, heappop, heappush, heapreplace
from math import inf

FIRST_EXPIRY_CHECK = 30.0
"""The most seconds from the loading of logs or of a coordinator's shard to the first check for expiry.

With a whole interval instead, a broker that restarts more often than that would never expire anything.
"""

_SLACK = 64
_CORRECTED_AHEAD = 64


class Timers[K: Hashable]:
    """Deadlines by key, in the unit of time that the owner chooses.

    Postponing only updates a dictionary; the heap is corrected when the old time arrives. `earliest` may
    therefore be early, never late.
    """

    __slots__ = ("_count", "_deadlines", "_heap", "earliest")

    def __init__(self) -> None:
        self.earliest = inf
        """When to call `due`; infinity if there is nothing to wait for."""
        self._deadlines: dict[K, float] = {}
        self._heap: list[tuple[float, int, K]] = []
        self._count = 0

    def __len__(self) -> int:
        return len(self._deadlines)

    def __contains__(self, key: K) -> bool:
        return key in self._deadlines

    def put(self, key: K, deadline: float) -> None:
        """Set the deadline of `key`, or move it."""
        known = self._deadlines.get(key)
        self._deadlines[key] = deadline
        if known is None or deadline < known:
            self._push(key, deadline)

    def _push(self, key: K, deadline: float) -> None:
        if len(self._heap) > 2 * len(self._deadlines) + _SLACK:
            self._heap = [(at, number, known) for number, (known, at) in enumerate(self._deadlines.items())]
            heapify(self._heap)
            self._count = len(self._heap)
        else:
            self._count += 1
            heappush(self._heap, (deadline, self._count, key))
        self.earliest = self._heap[0][0]

    def drop(self, key: K) -> None:
        """Forget the deadline of `key`, if there is one."""
        self._deadlines.pop(key, None)

    def due(self, now: float) -> Iterator[K]:
        """Yield and remove the expired keys."""
        while self._heap and self._heap[0][0] <= now:
            _, _, key = heappop(self._heap)
            self.earliest = self._heap[0][0] if self._heap else inf
            deadline = self._deadlines.get(key)
            if deadline is None:
                continue
            if deadline > now:
                self._push(key, deadline)
            else:
                del self._deadlines[key]
                yield key
        self._correct_ahead()

    def _correct_ahead(self) -> None:
        """Correct the next postponed or dropped entries, each of which would cost a wake-up."""
        for _ in range(min(len(self._heap), _CORRECTED_AHEAD)):
            at, _, key = self._heap[0]
            deadline = self._deadlines.get(key)
            if deadline == at:
                break
            if deadline is None:
                heappop(self._heap)
            else:
                self._count += 1
                heapreplace(self._heap, (deadline, self._count, key))
        self.earliest = self._heap[0][0] if self._heap else inf
