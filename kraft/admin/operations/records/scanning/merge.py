"""Merges the matches of partitions by timestamp. Each partition keeps the order of its offsets."""

import heapq
import math
from collections import deque
from collections.abc import Mapping, Sequence

from kafkawire.records import DecodedRecord

Match = tuple[int, DecodedRecord]
"""A partition and its record."""


class TimestampMerge:
    """Releases a match once every other partition has been read up to the match's timestamp."""

    def __init__(self, ranges: Mapping[int, range], *, backward: bool) -> None:
        self.unread = dict(ranges)
        self.waiting: dict[int, deque[DecodedRecord]] = {partition: deque() for partition in ranges}
        self._backward = backward
        self._sign = -1 if backward else 1
        self._reached = dict.fromkeys(ranges, -math.inf)

    @property
    def remaining(self) -> dict[int, range]:
        """The offsets that may hold unreleased matches. Finished partitions are left out."""
        ranges = dict(self.unread)
        for partition, waiting in self.waiting.items():
            if waiting:
                unread = ranges[partition]
                offset = waiting[0].offset
                ranges[partition] = (
                    range(unread.start, offset + 1) if self._backward else range(offset, unread.stop)
                )
        return {partition: offsets for partition, offsets in ranges.items() if offsets}

    def extend(self, ranges: Mapping[int, range]) -> None:
        """Go on with further offsets of partitions that have nothing left to read."""
        self.unread |= ranges
        self._reached |= dict.fromkeys(ranges, -math.inf)

    def add(
        self, partition: int, covered: range, matches: Sequence[DecodedRecord], reached: int | None
    ) -> None:
        """Take the ascending matches of the next offsets. `reached` is the farthest record's timestamp."""
        unread = self.unread[partition]
        self.unread[partition] = (
            range(unread.start, covered.start) if self._backward else range(covered.stop, unread.stop)
        )
        self.waiting[partition] += reversed(matches) if self._backward else matches
        if reached is not None:
            self._reached[partition] = self._sign * reached

    def release(self, most: int) -> list[Match]:
        """Remove up to `most` matches that no other partition can precede."""
        heap = sorted(map(self._sort_key, self.waiting))
        released: list[Match] = []
        while heap and len(released) < most and self.waiting[partition := self._sign * heap[0][1]]:
            released.append((partition, self.waiting[partition].popleft()))
            heapq.heapreplace(heap, self._sort_key(partition))
        return released

    def _sort_key(self, partition: int) -> tuple[float, int]:
        if waiting := self.waiting[partition]:
            return self._sign * waiting[0].timestamp, self._sign * partition
        return self._reached[partition] if self.unread[partition] else math.inf, self._sign * partition
