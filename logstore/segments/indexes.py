"""Maintains a segment's indexes during appends, and saves, loads and rebuilds them."""

import contextlib
from collections.abc import Iterable
from struct import Struct
from typing import Final

from kafkawire.records import BatchHeader
from logstore.disk.files import OFFSET_INDEX, TIME_INDEX, path_of, read_whole, write_whole
from logstore.disk.storage import Storage
from logstore.segments.index import OFFSET_ENTRY, TIME_ENTRY, CorruptIndexError, OffsetIndex, TimeIndex
from logstore.segments.scan import in_order

NO_TIMESTAMP: Final = -1
MAX_TIMESTAMP: Final = 2**63 - 1

_SMALL_INDEX: Final = 64 * 1024
_LAST_TIME: Final = Struct(">qi")


class Indexes:
    """The offset and time indexes.

    `max_timestamp` (ms, or -1) belongs to the batch that ends at `max_timestamp_offset`.
    """

    __slots__ = ("_interval", "_since_entry", "max_timestamp", "max_timestamp_offset", "offsets", "times")

    def __init__(self, base_offset: int, interval: int) -> None:
        self.offsets = OffsetIndex(base_offset)
        self.times = TimeIndex(base_offset)
        self.max_timestamp = NO_TIMESTAMP
        self.max_timestamp_offset = base_offset
        self._interval = interval
        self._since_entry = 0

    def add(self, position: int, size: int, next_offset: int, max_timestamp: int) -> None:
        """Account for the next batch at `position`. An entry is added every `interval` bytes."""
        if max_timestamp > self.max_timestamp:
            self.max_timestamp = max_timestamp
            self.max_timestamp_offset = next_offset - 1
        if self._since_entry > self._interval:
            self.offsets.append(next_offset - 1, position)
            self.times.append(self.max_timestamp, self.max_timestamp_offset)
            self._since_entry = 0
        self._since_entry += size

    def add_unindexed(self, position: int, size: int, next_offset: int, max_timestamp: int) -> None:
        """Account for a batch at or after the last entry of loaded indexes."""
        if max_timestamp > self.max_timestamp:
            self.max_timestamp = max_timestamp
            self.max_timestamp_offset = next_offset - 1
        self._since_entry = position + size - self.offsets.last.position

    def truncate(self, position: int, offset: int) -> None:
        """Forget the batches from `position` on, which is where the batch of `offset` starts."""
        self.offsets.truncate(position)
        self.times.truncate(offset)
        self.max_timestamp, self.max_timestamp_offset = self.times.last
        self._since_entry = 0

    def full(self, limit: int) -> bool:
        """Whether the next batch gets an entry that might make a file outgrow `limit` bytes."""
        if self._since_entry <= self._interval:
            return False
        offsets_size = (len(self.offsets) + 1) * OFFSET_ENTRY
        times_size = (len(self.times) + 2) * TIME_ENTRY  # `finish` adds one more entry
        return offsets_size > limit or times_size > limit

    def finish(self) -> None:
        """Add the entry of the largest timestamp, so that `save` changes nothing in memory."""
        self.times.append(self.max_timestamp, self.max_timestamp_offset)

    def save(
        self, storage: Storage, directory: str, base_offset: int, *, durable: bool = False, suffix: str = ""
    ) -> list[str]:
        """Write both files with `suffix` added to their names; return their paths. Raises StorageError."""
        self.finish()
        offsets_path = path_of(directory, base_offset, OFFSET_INDEX) + suffix
        times_path = path_of(directory, base_offset, TIME_INDEX) + suffix
        write_whole(storage, offsets_path, self.offsets.encode(), durable=durable)
        write_whole(storage, times_path, self.times.encode(), durable=durable)
        return [offsets_path, times_path]

    @classmethod
    def load(
        cls, storage: Storage, directory: str, base_offset: int, *, size: int, next_offset: int, interval: int
    ) -> Indexes:
        """Read both files for a segment of `size` bytes that ends before `next_offset`.

        Raises CorruptIndexError if a file is missing or inconsistent, or StorageError.
        """
        offsets = read_whole(storage, path_of(directory, base_offset, OFFSET_INDEX))
        times = read_whole(storage, path_of(directory, base_offset, TIME_INDEX))
        if offsets is None or times is None:
            raise CorruptIndexError("an index is missing")
        indexes = cls(base_offset, interval)
        indexes.decode(base_offset, (offsets, times), size=size, next_offset=next_offset)
        return indexes

    def encode(self) -> tuple[bytes, bytes]:
        """The entries of the offset index and of the time index, as in their files."""
        return self.offsets.encode() if self.offsets else b"", self.times.encode() if self.times else b""

    def decode(self, base_offset: int, encoded: tuple[bytes, bytes], *, size: int, next_offset: int) -> None:
        """Fill empty indexes; the inverse of `encode`. Raises CorruptIndexError."""
        offsets, times = encoded
        if offsets:
            self.offsets = OffsetIndex.decode(base_offset, offsets, size)
        if times:
            self.times = TimeIndex.decode(base_offset, times, next_offset)
            self.max_timestamp, self.max_timestamp_offset = self.times.last

    def resume(self, size: int, largest_timestamp: tuple[int, int]) -> None:
        """Go on after the `size` bytes of a segment whose batches are not read."""
        self.max_timestamp, self.max_timestamp_offset = largest_timestamp
        self._since_entry = size - self.offsets.last.position if self.offsets else size

    @classmethod
    def rebuild(cls, batches: Iterable[tuple[int, BatchHeader]], base_offset: int, interval: int) -> Indexes:
        """Rebuild both indexes from a segment's positions and headers; raises StorageError, KafkaError."""
        indexes = cls(base_offset, interval)
        for position, header in in_order(batches, base_offset):
            indexes.add(position, header.size, header.next_offset, header.largest_timestamp)
        return indexes


def are_at_hand(storage: Storage, directory: str, base_offset: int) -> bool:
    """Whether both files are cached, and decode within a millisecond. Raises StorageError."""
    for suffix in (OFFSET_INDEX, TIME_INDEX):
        path = path_of(directory, base_offset, suffix)
        if not storage.cache.has_name(path):
            return False
        with contextlib.suppress(FileNotFoundError), contextlib.closing(storage.open(path)) as file:
            if (size := file.size()) > _SMALL_INDEX or not storage.cache.has(file, 0, size):
                return False
    return True


def peek_largest_timestamp(
    storage: Storage, directory: str, base_offset: int, *, size: int, next_offset: int
) -> tuple[int, int]:
    """(timestamp, offset) of the last time index entry, after a sanity check of both index files.

    A closed segment needs nothing more until it is read. Raises CorruptIndexError, StorageError.
    """
    try:
        offsets = storage.open(path_of(directory, base_offset, OFFSET_INDEX))
        offsets_size = offsets.size()
        offsets.close()
        times = storage.open(path_of(directory, base_offset, TIME_INDEX))
        times_size = times.size()
        last = times.read_at(max(0, times_size - TIME_ENTRY), TIME_ENTRY)
        times.close()
    except FileNotFoundError as error:
        raise CorruptIndexError(f"{error} is missing") from error
    if offsets_size % OFFSET_ENTRY or times_size % TIME_ENTRY or len(last) not in (0, TIME_ENTRY):
        raise CorruptIndexError("not a whole number of entries")
    if not last:
        return NO_TIMESTAMP, base_offset
    timestamp, relative = _LAST_TIME.unpack(last)
    is_in_segment = size > 0 and 0 <= relative < next_offset - base_offset
    if timestamp < 0 or not is_in_segment:
        raise CorruptIndexError(f"timestamp {timestamp} at relative offset {relative}")
    return timestamp, base_offset + relative
