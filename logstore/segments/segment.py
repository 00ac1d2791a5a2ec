"""One segment of a log: a file of record batches, its entries, its indexes and its aborted transactions.

The positions of the newest batches are cached, so a tail read needs no lookup on disk. The active segment's
indexes stay in memory and are saved when it is sealed. A closed segment's indexes are loaded on demand,
checked against the log, and rebuilt on a mismatch. Lookups pass over the known damage.
"""

import contextlib
from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Final, Protocol

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import BATCH_OVERHEAD, BatchHeader, check_crc, read_header
from logstore.disk.files import LOG, OFFSET_INDEX, path_of
from logstore.disk.storage import StorageError
from logstore.segments.aborted import AbortedTransactions
from logstore.segments.damage import Damage
from logstore.segments.entries import Entries
from logstore.segments.index import CorruptIndexError, IndexEntry
from logstore.segments.indexes import NO_TIMESTAMP, Indexes, are_at_hand, peek_largest_timestamp
from logstore.segments.loads import DiskLoad, WouldWait
from logstore.segments.scan import NEAR, in_order, scan_headers
from logstore.segments.segment_files import SegmentFile, SegmentFiles
from logstore.segments.slices import EMPTY_SLICE, LogSlice
from logstore.steps import LogSteps

RECENT_BATCHES: Final = 4096
"""Limit of the newest batches whose positions are cached. Half of the cache is evicted at a time."""

_RESUME_POINTS: Final = 32
_LOOKED_PAST: Final = 16 * 1024
"""Bytes after a read's limit in which the read may look at headers."""
_REBUILD_CHUNK: Final = 64 * 1024
_NO_LIMIT: Final = 2**63 - 1


class SegmentView(Protocol):
    """The part of a `Segment` that readers outside the log may use."""

    @property
    def base_offset(self) -> int: ...

    @property
    def next_offset(self) -> int: ...

    @property
    def size(self) -> int: ...

    @property
    def written_ms(self) -> int: ...

    @property
    def file(self) -> SegmentFile: ...

    @property
    def aborted(self) -> AbortedTransactions: ...

    def locate(self, offset: int) -> int: ...

    def scan(self, position: int) -> Iterator[tuple[int, BatchHeader]]: ...


class Segment:
    """The batches in [`base_offset`, `next_offset`): `size` bytes in `file`.

    `next_offset` is the next segment's base offset, if any. `first_timestamp` (ms) is the first batch's
    timestamp. `opened_ms` and `written_ms` are the wall-clock times of the segment's opening and last known
    write.
    """

    __slots__ = (
        "_directory",
        "_files",
        "_floor",
        "_indexes",
        "_interval",
        "_largest",
        "_nexts",
        "_positions",
        "_resume",
        "_storage",
        "aborted",
        "base_offset",
        "damage",
        "entries",
        "file",
        "first_timestamp",
        "may_have_index",
        "next_offset",
        "opened_ms",
        "size",
        "written_ms",
    )

    def __init__(
        self, files: SegmentFiles, base_offset: int, *, interval: int, now_ms: int, exists: bool = False
    ) -> None:
        """Open or create the file without reading its batches: see `load_tail`, `load_closed` and `clear`.

        `interval` is `index.interval.bytes`. A file that `exists` opens at its first use.
        Raises StorageError.
        """
        self._files = files
        self._storage = files.storage
        self._directory = files.directory
        self._interval = interval
        self.base_offset = base_offset
        self.file = SegmentFile(files, self.path(LOG), None) if exists else files.open(self.path(LOG))
        self.entries = Entries(files, base_offset)
        self.opened_ms = now_ms
        self.written_ms = now_ms
        self._resume: dict[int, int] = {}
        """The positions at which recent reads have ended, by offset. Their readers go on from there."""
        self.may_have_index = True
        """False if the offset index is known to have no file."""
        self.clear()

    def path(self, suffix: str) -> str:
        """The path of one of the segment's files."""
        return path_of(self._directory, self.base_offset, suffix)

    def last_write_ms(self) -> int:
        """As `written_ms`, but a restart does not move the time. Asks the disk."""
        modified_ms = self._storage.modified_ms(self.file.path)
        # A file from an image or an archive may have the date 0.
        return min(modified_ms, self.written_ms) if modified_ms else self.written_ms

    def is_quiet(self, duration_ms: int, now_ms: int) -> bool:
        """Whether the segment has batches, and its last write is more than `duration_ms` ago."""
        return self.size > 0 and self.last_write_ms() < now_ms - duration_ms

    @property
    def lacks_end(self) -> bool:
        """Whether the file ends before the segment's last batches."""
        for damage in self.damage[-1:]:
            has_no_bytes = damage.position == damage.end_position or damage.end_position > self.size
            return damage.is_located and damage.start < damage.end == self.next_offset and has_no_bytes
        return False

    def relocate(self, directory: str) -> None:
        """See `Log.relocate`."""
        self._directory = directory
        self.file.relocate(directory)

    def clear(self) -> None:
        """Begin to count batches from the start of the file."""
        self.size = 0
        self.next_offset = self.base_offset
        self.first_timestamp = NO_TIMESTAMP
        self.damage: list[Damage] = []
        """The ranges that cannot be read, ascending. An open log changes them through its `Integrity`."""
        self.aborted = AbortedTransactions()
        self._indexes: Indexes | None = Indexes(self.base_offset, self._interval)
        self._largest = (NO_TIMESTAMP, self.base_offset)
        self._start_recent(self.base_offset)

    def _start_recent(self, floor: int) -> None:
        """Empty the cache of the newest batches.

        Each batch that ends past `_floor` has its end offset in `_nexts`, and its position in `_positions`.
        """
        self._floor = floor
        self._nexts: list[int] = []
        self._positions: list[int] = []
        self._resume.clear()

    # Writing.

    def note(self, size: int, next_offset: int, max_timestamp: int) -> None:
        """Account for the next batch, which is already in the file."""
        position = self.size
        if not position:
            self.first_timestamp = max_timestamp
        (self._indexes or self.indexes).add(position, size, next_offset, max_timestamp)
        nexts = self._nexts
        nexts.append(next_offset)
        self._positions.append(position)
        if len(nexts) > RECENT_BATCHES:  # forget the older half; `read` then finds those through the index
            half = RECENT_BATCHES // 2
            self._floor = nexts[half - 1]
            del nexts[:half]
            del self._positions[:half]
        self.size = position + size
        self.next_offset = next_offset

    def note_hole(self, hole: Damage) -> None:
        """Account for bytes and offsets without a known batch."""
        if hole.end_position > self.size:
            self.note(hole.end_position - self.size, hole.end, NO_TIMESTAMP)
        self.next_offset = hole.end

    def truncate_file(self) -> None:
        """Truncate the file after the last batch, after a failed write or `truncate`; raises StorageError."""
        self.file.truncate(self.size)

    def save(self, *, durable: bool = False) -> list[str]:
        """Save indexes and aborted transactions; returns the paths to sync. Raises StorageError."""
        self.may_have_index = True
        paths = self.indexes.save(self._storage, self._directory, self.base_offset, durable=durable)
        self.save_aborted()
        return paths

    def remove_offset_index(self) -> None:
        """Remove the file of the offset index, if there may be one. Raises StorageError."""
        if self.may_have_index:
            self._storage.remove(self.path(OFFSET_INDEX))
            self.may_have_index = False

    def save_aborted(self) -> None:
        """Write the transaction index durably. Raises StorageError."""
        self.aborted.save(self._storage, self._directory, self.base_offset, segment_size=self._size_to_name)

    @property
    def _size_to_name(self) -> int | None:
        """The size that ties the transaction index to this segment, if the cluster's level allows that."""
        return self.size if self._files.renews_side_files else None

    def saving(self) -> Callable[[], list[str]]:
        """As `save` for a roll, as work for a thread. No batch may be added until the work is done."""
        self.may_have_index = True
        indexes = self.indexes
        aborted = self.aborted
        place = self._storage, self._directory, self.base_offset
        size = self._size_to_name
        indexes.finish()
        return lambda: indexes.save(*place) + aborted.save(*place, segment_size=size, durable=False)

    def seal(self) -> None:
        """Free the caches of a saved segment that gets no more batches."""
        self.release()
        self._start_recent(self.next_offset)

    def truncate(self, position: int, offset: int, last: Sequence[tuple[int, BatchHeader]]) -> None:
        """End the segment at `position` and `offset`. Raises StorageError.

        `last` are the kept batches from the last kept index entry on, or more.
        """
        try:
            indexes = self.indexes
        except KafkaError:  # the damage is not located yet, and the index can do without the earlier batches
            indexes = Indexes(self.base_offset, self._interval)
            self._indexes = indexes
        indexes.truncate(position, offset)
        for at, header in last:
            indexes.add_unindexed(at, header.size, header.next_offset, header.largest_timestamp)
        if not position:
            self.first_timestamp = NO_TIMESTAMP
            self.aborted = AbortedTransactions()
        self.size = position
        self.next_offset = offset
        self._start_recent(offset)
        self.aborted.truncate(offset)
        self.damage = [
            damage._replace(end=min(damage.end, offset), end_position=min(damage.end_position, position))
            for damage in self.damage
            if damage.start < offset
        ]

    # Opening.

    def load_closed(self, next_offset: int, *, is_new: bool = False) -> None:
        """Open a closed segment without reading batches, unless an index needs rebuilding.

        Raises StorageError.
        """
        self.size = self.file.size()
        self.next_offset = next_offset
        self._start_recent(next_offset)
        try:
            self._load_aborted(is_new=is_new)
        except CorruptIndexError:
            self.aborted = AbortedTransactions(is_lost=True)
        self._indexes = None
        try:
            self._largest = peek_largest_timestamp(
                self._storage, self._directory, self.base_offset, size=self.size, next_offset=next_offset
            )
        except CorruptIndexError:
            self._largest = (NO_TIMESTAMP, self.base_offset)
            with contextlib.suppress(KafkaError):  # a lookup tries again, once the damage is located
                self.rebuild_indexes()
            self.release()

    def load_last(self) -> bool:
        """Open for writing from saved indexes; False unless the file ends with a whole, valid batch.

        Raises CorruptIndexError if an index does not fit, StorageError, KafkaError.
        """
        self.size = self.file.size()
        self._indexes = self._load_indexes(self.base_offset + 2**31)  # the end is not known yet
        self._load_aborted()
        whole = self.load_tail()
        if self.indexes.times.last[1] >= max(self.next_offset, self.base_offset + 1):
            raise CorruptIndexError("the time index goes past the end")
        if self._positions:
            # This batch determines the log end.
            last = self.file.read_at(self._positions[-1], self.size - self._positions[-1])
            whole = whole and check_crc(last, 0, read_header(last))
        return whole

    def restore(
        self,
        size: int,
        next_offset: int,
        first_timestamp: int,
        largest: tuple[int, int],
        *,
        has_aborted: bool,
    ) -> None:
        """Open from a summary; call `release` or `resume` next. Raises CorruptIndexError, StorageError."""
        self.size = size
        self.next_offset = next_offset
        self._floor = next_offset
        self.first_timestamp = first_timestamp
        self._largest = largest
        self.indexes.resume(size, largest)
        if has_aborted:
            self._load_aborted()
            if not self.aborted or self.aborted.is_unconfirmed:
                raise CorruptIndexError("the transaction index is missing or outdated")

    def resume(self, encoded: tuple[bytes, bytes] | None) -> None:
        """Open a restored segment for writing. Without `encoded`, the indexes come from their files.

        Raises CorruptIndexError, StorageError.
        """
        if encoded is None:
            self._indexes = self._load_indexes(self.next_offset)
        else:
            self.indexes.decode(self.base_offset, encoded, size=self.size, next_offset=self.next_offset)
        self.indexes.resume(self.size, self._largest)

    def _load_indexes(self, next_offset: int) -> Indexes:
        return Indexes.load(
            self._storage,
            self._directory,
            self.base_offset,
            size=self.size,
            next_offset=next_offset,
            interval=self._interval,
        )

    def _load_aborted(self, *, is_new: bool = False) -> None:
        size = self._size_to_name if is_new else self.size
        self.aborted = AbortedTransactions.load(
            self._storage, self._directory, self.base_offset, segment_size=size, is_new=is_new
        )

    def load_tail(self) -> bool:
        """Scan headers from the last index entry to find the segment's end and newest batches.

        False if trailing bytes are not a whole batch. Raises CorruptIndexError, StorageError, KafkaError.
        """
        indexes = self.indexes
        first = next(scan_headers(self.file, 0, self.size), None)
        self.first_timestamp = first[1].largest_timestamp if first else NO_TIMESTAMP
        self.next_offset = self.base_offset
        self._start_recent(self.base_offset)
        end = indexes.offsets.last.position
        for position, header in in_order(self._scan_from(indexes.offsets.last, self.size), self.base_offset):
            if not self._nexts:
                self._floor = header.base_offset if position else self.base_offset
            indexes.add_unindexed(position, header.size, header.next_offset, header.largest_timestamp)
            self._nexts.append(header.next_offset)
            self._positions.append(position)
            self.next_offset = header.next_offset
            end = position + header.size
        return end == self.size

    def release(self) -> None:
        """Drop the indexes from memory; they were saved."""
        if self._indexes is not None:
            self._largest = (self._indexes.max_timestamp, self._indexes.max_timestamp_offset)
            self._indexes = None

    @property
    def loaded(self) -> bool:
        """Whether the indexes are in memory."""
        return self._indexes is not None

    @property
    def indexes(self) -> Indexes:
        """The indexes, loaded or rebuilt on demand; raises StorageError, KafkaError."""
        if self._indexes is None:
            try:
                loaded = self._indexes_from_thread() or self._load_indexes(self.next_offset)
            except CorruptIndexError:
                return self.rebuild_indexes()
            if loaded.max_timestamp != self._largest[0]:  # the time index has changed on the disk
                return self.rebuild_indexes()
            self._indexes = loaded
        return self._indexes

    def _indexes_from_thread(self) -> Indexes | None:
        """The indexes that a load has read. Within an attempt, raises WouldWait to ask for that load.

        None means that the caller reads the files itself: outside an attempt, if the files are at hand, or if
        the load has failed. In the last case the caller then gets the error.
        """
        loads = self.file.loads
        subject = (self.file.version, OFFSET_INDEX)
        if loads.read is None:
            return None
        if (load := loads.finished.get(subject)) is not None:
            indexes: Indexes | None = load.outcome
            load.discard()
            return indexes
        if are_at_hand(self._storage, self._directory, self.base_offset):
            return None

        def work() -> Indexes | None:
            with contextlib.suppress(CorruptIndexError):
                return self._load_indexes(self.next_offset)
            return None

        raise WouldWait(DiskLoad(loads, self.file.path, subject, work))

    def rebuild_indexes(self) -> Indexes:
        """Rebuild the indexes from the batches in the file; raises StorageError, KafkaError."""
        batches = self._headers(0, self.size, _REBUILD_CHUNK)
        try:
            self._indexes = self.file.loads.waiting(
                partial(Indexes.rebuild, batches, self.base_offset, self._interval)
            )
        except KafkaError:
            self.file.report_damage()
            raise
        self.may_have_index = True
        with contextlib.suppress(StorageError):  # the disk may be full; the indexes also work from memory
            self.file.sync_beside(self._indexes.save(self._storage, self._directory, self.base_offset))
        return self._indexes

    # Looking up.

    @property
    def largest_timestamp(self) -> tuple[int, int]:
        """The largest timestamp in ms, -1 if there is none, and the last offset of its batch."""
        if self._indexes is None:
            return self._largest
        return self._indexes.max_timestamp, self._indexes.max_timestamp_offset

    def find_first_timestamp(self) -> int:
        """The largest timestamp of the first batch, -1 if there is none; raises StorageError, KafkaError."""
        if self.first_timestamp == NO_TIMESTAMP:
            first = next(self.scan(0), None)
            self.first_timestamp = first[1].largest_timestamp if first else NO_TIMESTAMP
        return self.first_timestamp

    def confirm_largest_timestamp(self) -> int:
        """The largest timestamp, confirmed from its batch; raises StorageError, KafkaError.

        Retention depends on this value, so a corrupt index must not decide it.
        """
        timestamp, offset = self.largest_timestamp
        if timestamp != NO_TIMESTAMP:
            found = next(self.scan(self.locate(offset)), None)
            if found is None or found[1].largest_timestamp != timestamp:
                return self.rebuild_indexes().max_timestamp
        return timestamp

    def scan(self, position: int) -> Iterator[tuple[int, BatchHeader]]:
        """Position and header of the batches from `position` on; raises StorageError, KafkaError."""
        try:
            yield from self._headers(position, self.size, NEAR)
        except KafkaError:
            self.file.report_damage()
            raise

    def _headers(self, position: int, end: int, chunk: int) -> Iterator[tuple[int, BatchHeader]]:
        for damage in tuple(self.damage):
            if damage.end_position > position:
                yield from scan_headers(self.file, position, min(damage.position, end), chunk=chunk)
                position = damage.end_position
        yield from scan_headers(self.file, position, end, chunk=chunk)

    def is_damaged_at(self, position: int) -> bool:
        """Whether a byte of the file belongs to the known damage."""
        return any(damage.position <= position < damage.end_position for damage in self.damage)

    def at_hand[Found](self, read: Callable[[], Found]) -> LogSteps[Found]:
        """See `Loads.in_steps`."""
        return self.file.loads.in_steps(read)

    def next_headers(self, position: int) -> LogSteps[list[tuple[int, BatchHeader]]]:
        """The results of `scan` from one access to the file; none at the end. Raises as `scan` does."""

        def read() -> list[tuple[int, BatchHeader]]:
            found = []
            try:
                for at, header in self.scan(position):
                    found.append((at, header))
                    if at + header.size + BATCH_OVERHEAD > position + NEAR:
                        break
            except KafkaError:
                if not found:  # otherwise the next call begins at the damage
                    raise
            return found

        return self.at_hand(read)

    def read_batch(self, position: int, header: BatchHeader) -> bytes:
        """The batch at `position`. Raises KafkaError(CORRUPT_MESSAGE) if it is corrupt; StorageError."""
        return LogSlice(self.file, position, header.size, header.next_offset).verified()

    def last_headers(self, entries: int, size: int, *, before: int = _NO_LIMIT) -> list[BatchHeader]:
        """Headers of the last batches before an offset, within `entries` index entries and `size` bytes."""

        def read() -> list[BatchHeader]:
            offsets = self.indexes.offsets
            end = self.locate(before)
            entry = min(offsets.from_end(entries, end), offsets.floor_position(max(0, end - size)))
            return [header for _, header in self._scan_from(entry, end)]

        return self._with_valid_index(read)

    def locate(self, offset: int) -> int:
        """The position of the first batch that ends after `offset`, else the size.

        Raises StorageError, KafkaError.
        """
        if offset >= self._floor:
            number = bisect_right(self._nexts, offset)
            return self._positions[number] if number < len(self._positions) else self.size
        known = self._resume.get(offset)
        return self._with_valid_index(lambda: self._search(offset)) if known is None else known

    def _search(self, offset: int) -> int:
        for position, header in self._scan_from(self.indexes.offsets.floor(offset), self.size):
            if header.next_offset > offset:
                return position
        return self.size

    def position_before(self, offset: int) -> int:
        """The position of an indexed batch that ends before `offset`, or 0.

        Raises StorageError, KafkaError.
        """

        def look() -> int:
            entry = self.indexes.offsets.floor(offset - 1)
            next(self._scan_from(entry, self.size), None)
            return entry.position

        return self._with_valid_index(look)

    def _scan_from(self, entry: IndexEntry, end: int) -> Iterator[tuple[int, BatchHeader]]:
        """Scan batches from an index entry; raises CorruptIndexError if the entry is wrong."""
        checked = not entry.position or self.is_damaged_at(entry.position)
        try:
            for position, header in self._headers(entry.position, end, NEAR):
                if not checked and header.last_offset != entry.last_offset:
                    break
                checked = True
                yield position, header
        except KafkaError:
            if checked:
                self.file.report_damage()
                raise
        if not checked:
            raise CorruptIndexError(f"no batch that ends at {entry.last_offset} is at {entry.position}")

    def _with_valid_index[Found](self, look_up: Callable[[], Found]) -> Found:
        """Run a lookup. If the lookup finds a wrong index entry, rebuild the indexes and try once more."""
        try:
            return look_up()
        except CorruptIndexError as error:
            if self.file.is_suspect:  # a failed read is no evidence against the index
                raise KafkaError(ErrorCode.CORRUPT_MESSAGE, str(error)) from error
            self.rebuild_indexes()
            return look_up()

    def read(self, offset: int, max_bytes: int, up_to: int, at_least_one: bool) -> LogSlice:
        """See `Log.read`: here `offset` lies in the segment and before `up_to`.

        The end offsets and file positions of the batches from `_floor` on are in memory. `first` and `stop`
        are indexes into these two lists: the result has the batches from `first` to before `stop`.
        """
        if offset < self._floor:
            return self._read_older(offset, max_bytes, up_to, at_least_one)
        nexts = self._nexts
        positions = self._positions
        first = bisect_right(nexts, offset)
        count = len(nexts)
        if first == count:
            return EMPTY_SLICE
        position = positions[first]
        limit = position + max_bytes
        stop = count if up_to >= self.next_offset else bisect_right(nexts, up_to)
        if limit < self.size:
            # The batch at `positions[i]` ends where the next one starts.
            fitting = bisect_right(positions, limit, first) - 1
            if fitting < stop:
                stop = max(fitting, first + 1) if at_least_one and stop > first else fitting
        if stop <= first:
            return EMPTY_SLICE
        end = positions[stop] if stop < count else self.size
        return LogSlice(self.file, position, end - position, nexts[stop - 1])

    def _read_older(self, offset: int, max_bytes: int, up_to: int, at_least_one: bool) -> LogSlice:
        start = self.locate(offset)
        self.file.expect(start, min(max_bytes + _LOOKED_PAST, self.size - start))
        end, next_offset = self._with_valid_index(lambda: self._find_end(start, start + max_bytes, up_to))
        if end <= start:
            found = next(self.scan(start), None)
            if not at_least_one or found is None or found[1].next_offset > up_to:
                return EMPTY_SLICE
            end = start + found[1].size
            next_offset = found[1].next_offset
        for damage in self.damage:  # the scans pass over damage, and a slice must not
            if start <= damage.position < end:
                end = damage.position
                next_offset = damage.start
        self.note_resume(next_offset, end)
        return LogSlice(self.file, start, end - start, next_offset)

    def note_resume(self, offset: int, position: int) -> None:
        """Remember where a read has ended."""
        if len(self._resume) >= _RESUME_POINTS:
            del self._resume[next(iter(self._resume))]
        self._resume[offset] = position

    def estimate(self, offset: int, max_bytes: int) -> LogSlice | None:
        """A range of bytes that holds the result of a read, and may end inside a batch. The file is not read.

        None unless an earlier read has ended at `offset`, and the index is in memory. Raises WouldWait.
        """
        start = self._resume.get(offset)
        indexes = self._indexes
        if start is None or indexes is None:
            return None
        limit = min(start + max_bytes, self.size)
        last = indexes.offsets.floor_position(limit).position
        end = limit if limit == self.size else min(limit, last + self._interval)
        self.file.expect(start, min(max_bytes + _LOOKED_PAST, self.size - start))
        return LogSlice(self.file, start, end - start, -1) if end > start else None

    def _find_end(self, start: int, limit: int, up_to: int) -> tuple[int, int]:
        """The position and offset of the last batch boundary within both limits."""
        if limit >= self.size and up_to >= self.next_offset:
            return self.size, self.next_offset
        offsets = self.indexes.offsets
        entry = offsets.floor_position(limit)
        if entry.last_offset >= up_to:
            entry = offsets.floor(up_to - 1)
        is_entry_ahead = entry.position >= start
        batches = self._scan_from(entry, self.size) if is_entry_ahead else self.scan(start)
        next_offset = None
        for position, header in batches:
            if header.next_offset > up_to or position + header.size > limit:
                return position, header.base_offset if next_offset is None else next_offset
            next_offset = header.next_offset
        return self.size, self.next_offset
