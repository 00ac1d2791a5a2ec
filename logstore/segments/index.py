"""The two sparse indexes of a segment: by offset and by time. Both are disposable.

An index is a cache. Reads check the index against the segment, and a mismatch rebuilds the index. Entries are
relative to the segment's base offset and stored big-endian:

    .index      relative last offset int32, position int32                  every `index.interval.bytes`
    .timeindex  timestamp int64, relative offset of its batch's end int32    where the largest timestamp grew

Sources: `org.apache.kafka.storage.internals.log.OffsetIndex` and `TimeIndex`.
"""

import sys
from array import array
from bisect import bisect_left, bisect_right
from operator import lt
from typing import NamedTuple

OFFSET_ENTRY = 8
TIME_ENTRY = 12

_PIECE = 8192


class CorruptIndexError(Exception):
    """An index is inconsistent with its segment and must be rebuilt."""


class IndexEntry(NamedTuple):
    """A batch with a known position. Position 0 means the segment's start, whichever batch is there."""

    last_offset: int
    position: int


class OffsetIndex:
    """Maps an offset to the position in the segment file where its search starts.

    Each entry holds one batch's last offset and start position.
    """

    __slots__ = ("_base", "_offsets", "_positions")

    def __init__(self, base_offset: int) -> None:
        self._base = base_offset
        self._offsets: array[int] = array("i")
        self._positions: array[int] = array("i")

    def __len__(self) -> int:
        return len(self._offsets)

    @property
    def last(self) -> IndexEntry:
        """The last entry."""
        return self._entry(len(self._offsets))

    def append(self, last_offset: int, position: int) -> None:
        """Add an entry for the batch at `position`, in ascending order."""
        self._offsets.append(last_offset - self._base)
        self._positions.append(position)

    def floor(self, offset: int) -> IndexEntry:
        """The last entry of a batch that ends at or before `offset`."""
        return self._entry(bisect_right(self._offsets, offset - self._base))

    def after(self, offset: int) -> IndexEntry | None:
        """The entry that follows `floor`."""
        number = bisect_right(self._offsets, offset - self._base)
        return self._entry(number + 1) if number < len(self._offsets) else None

    def floor_position(self, position: int) -> IndexEntry:
        """The last entry of a batch that starts at or before `position`."""
        return self._entry(bisect_right(self._positions, position))

    def from_end(self, count: int, end: int = 2**31) -> IndexEntry:
        """The `count`-th last entry of the batches before the position `end`."""
        return self._entry(max(0, bisect_left(self._positions, end) - count + 1))

    def _entry(self, number: int) -> IndexEntry:
        if not number:
            return IndexEntry(self._base - 1, 0)
        return IndexEntry(self._base + self._offsets[number - 1], self._positions[number - 1])

    def truncate(self, position: int) -> None:
        """Drop the entries of batches that start at or after `position`."""
        number = bisect_left(self._positions, position)
        del self._offsets[number:]
        del self._positions[number:]

    def encode(self) -> bytes:
        """The content of the `.index` file."""
        entries = array("i", bytes(OFFSET_ENTRY * len(self._offsets)))
        entries[0::2] = self._offsets
        entries[1::2] = self._positions
        if sys.byteorder == "little":
            entries.byteswap()
        return entries.tobytes()

    @classmethod
    def decode(cls, base_offset: int, data: bytes, log_size: int) -> OffsetIndex:
        """Read an `.index` file of a segment of `log_size` bytes; raises CorruptIndexError."""
        if len(data) % OFFSET_ENTRY:
            raise CorruptIndexError(f"{len(data)} bytes are not a whole number of entries")
        entries = array("i", data)
        if sys.byteorder == "little":
            entries.byteswap()
        index = cls(base_offset)
        index._offsets = entries[0::2]
        index._positions = entries[1::2]
        if entries:
            if entries[0] < 0 or entries[1] < 0:
                raise CorruptIndexError("an entry is negative")
            if not (_ascends(index._offsets) and _ascends(index._positions)):
                raise CorruptIndexError("entries are out of order")
            if index.last.position >= log_size:
                raise CorruptIndexError(f"position {index.last.position} of {log_size} bytes")
        return index


class TimeIndex:
    """Maps timestamps (ms) to offsets. No record before an entry's offset has a larger timestamp."""

    __slots__ = ("_base", "_offsets", "_timestamps")

    def __init__(self, base_offset: int) -> None:
        self._base = base_offset
        self._offsets: array[int] = array("i")
        self._timestamps: array[int] = array("q")

    def __len__(self) -> int:
        return len(self._offsets)

    @property
    def last(self) -> tuple[int, int]:
        """The last entry as (timestamp, offset), (-1, base offset) if there is none."""
        if not self._timestamps:
            return -1, self._base
        return self._timestamps[-1], self._base + self._offsets[-1]

    def append(self, timestamp: int, offset: int) -> None:
        """Add an entry if `timestamp` is larger than all before it."""
        if timestamp > (self._timestamps[-1] if self._timestamps else -1):
            self._timestamps.append(timestamp)
            self._offsets.append(offset - self._base)

    def reached(self, timestamp: int) -> int | None:
        """The offset of the first entry with at least this timestamp, or None."""
        number = bisect_left(self._timestamps, timestamp)
        return self._base + self._offsets[number] if number < len(self._offsets) else None

    def around(self, timestamp: int) -> list[tuple[int, int]]:
        """Timestamp and offset of the entries that decide `reached`: its result, and the entry before."""
        number = bisect_left(self._timestamps, timestamp)
        numbers = range(max(0, number - 1), min(number + 1, len(self._offsets)))
        return [(self._timestamps[entry], self._base + self._offsets[entry]) for entry in numbers]

    def largest_before(self, offset: int) -> int:
        """The largest timestamp among the entries before `offset`; -1 if there is none."""
        number = bisect_left(self._offsets, offset - self._base)
        return self._timestamps[number - 1] if number else -1

    def truncate(self, offset: int) -> None:
        """Forget the entries at or past `offset`."""
        number = bisect_left(self._offsets, offset - self._base)
        del self._offsets[number:]
        del self._timestamps[number:]

    def encode(self) -> bytes:
        """The content of the `.timeindex` file."""
        timestamps = self._timestamps[:]
        offsets = self._offsets[:]
        if sys.byteorder == "little":
            timestamps.byteswap()
            offsets.byteswap()
        halves = array("i", timestamps.tobytes())
        words = array("i", bytes(TIME_ENTRY * len(offsets)))
        words[0::3] = halves[0::2]
        words[1::3] = halves[1::2]
        words[2::3] = offsets
        return words.tobytes()

    @classmethod
    def decode(cls, base_offset: int, data: bytes, next_offset: int) -> TimeIndex:
        """Read a `.timeindex` file of a segment that ends before `next_offset`; raises CorruptIndexError."""
        if len(data) % TIME_ENTRY:
            raise CorruptIndexError(f"{len(data)} bytes are not a whole number of entries")
        index = cls(base_offset)
        if data:
            words = array("i", data)
            offsets = words[2::3]
            index._offsets = offsets
            del words[2::3]
            timestamps = array("q", words.tobytes())
            index._timestamps = timestamps
            if sys.byteorder == "little":
                offsets.byteswap()
                timestamps.byteswap()
            if offsets[0] < 0 or timestamps[0] < 0:
                raise CorruptIndexError("an entry is negative")
            if not (_ascends(index._timestamps) and _ascends(index._offsets)):
                raise CorruptIndexError("entries are out of order")
            if index.last[1] >= next_offset:
                raise CorruptIndexError(f"offset {index.last[1]} in a segment that ends at {next_offset}")
        return index


def _ascends(values: array[int]) -> bool:
    """Whether the values ascend strictly. Works in pieces, between which a thread can hand over the GIL."""
    pieces = (values[start : start + _PIECE + 1] for start in range(0, len(values), _PIECE))
    return all(all(map(lt, piece, piece[1:], strict=False)) for piece in pieces)
