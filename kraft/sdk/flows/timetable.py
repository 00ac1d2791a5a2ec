"""Orders the records of a delay topic by the time at which they are due. A pure core.

A tombstone marks a record as delivered. The timetable keeps the earliest undelivered records that fit into
its capacity. After these records are delivered, another pass over the topic finds the next records.
"""

import bisect
import math
from itertools import accumulate

import msgspec

_Rank = tuple[float, int]
"""The order of delivery: the due time in ms, then the offset."""

_FIRST: _Rank = (-math.inf, 0)
_LAST: _Rank = (math.inf, 0)


class _Entry[R](msgspec.Struct, frozen=True):
    rank: _Rank
    name: bytes
    size: int
    record: R


def _rank[R](entry: _Entry[R]) -> _Rank:
    return entry.rank


class Timetable[R]:
    """Holds undelivered records of up to `capacity` bytes, or a single larger record."""

    def __init__(self, capacity: int) -> None:
        self._room = capacity
        self._entries: list[_Entry[R]] = []
        self._ranks: dict[bytes, _Rank] = {}
        self._horizon = _LAST
        """The rank of the earliest record that did not fit in this pass."""
        self._end = 0
        """The offset after the newest record seen."""
        self._settled = (_FIRST, 0)
        """Earlier passes have dealt with every record below both this rank and this offset."""

    @property
    def next_due(self) -> float:
        """The earliest due time in ms; infinite if the timetable is empty."""
        return self._entries[0].rank[0] if self._entries else math.inf

    @property
    def needs_pass(self) -> bool:
        """Whether the timetable is empty, although the topic has records that did not fit."""
        return not self._entries and self._horizon != _LAST

    def begin_pass(self) -> None:
        """Expect the topic from its start again. Call this only if `needs_pass` is true."""
        self._settled = (self._horizon, self._end)
        self._horizon = _LAST

    def add(self, name: bytes, offset: int, due_ms: int, size: int, record: R) -> None:
        """Enter a record. As in compaction, the record replaces an earlier record with the same name."""
        self.remove(name)
        rank = (due_ms, offset)
        self._end = max(self._end, offset + 1)
        if rank >= self._horizon or (rank < self._settled[0] and offset < self._settled[1]):
            return
        bisect.insort(self._entries, _Entry(rank, name, size, record), key=_rank)
        self._ranks[name] = rank
        self._room -= size
        while self._room < 0 and len(self._entries) > 1:
            self._horizon = self._entries[-1].rank
            self.remove(self._entries[-1].name)

    def remove(self, name: bytes) -> None:
        """Apply a tombstone."""
        rank = self._ranks.pop(name, None)
        if rank is not None:
            self._room += self._entries.pop(bisect.bisect_left(self._entries, rank, key=_rank)).size

    def take(self, now_ms: int, limit: int, most_bytes: float = math.inf) -> list[R]:
        """Remove and return up to `limit` due records, the earliest first. Stops after `most_bytes`."""
        due = self._entries[: min(limit, bisect.bisect_left(self._entries, (now_ms + 1.0, 0), key=_rank))]
        del due[bisect.bisect_left(list(accumulate(entry.size for entry in due)), most_bytes) + 1 :]
        for entry in due:
            self.remove(entry.name)
        return [entry.record for entry in due]
