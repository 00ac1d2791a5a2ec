"""Reads the batches of a share partition, and shortens a batch to its acquired records.

Fifty workers that each take one record of a large batch would each receive and decode the whole batch.
Instead the batch is read, decompressed and indexed once. Each worker gets a batch with the original header
and only its own records, as if compaction had removed the others.

Batches are judged in the step that reads them (see `CommittedReader`). A batch with a wrong checksum counts
as unreadable, because a client would reject its tasks.
"""

from array import array
from bisect import bisect_right
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from functools import partial
from operator import attrgetter
from typing import Final

import msgspec

from kafkawire.batches.header import COMPRESSION_MASK, CONTROL, LOG_OVERHEAD
from kafkawire.batches.rewriter import shortened_batch
from kafkawire.batches.unpacking import decompress
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.kernels.decoding import record_starts
from kafkawire.records import BATCH_OVERHEAD, BatchHeader, check_crc, headers, read_header
from kraft.server.broker.shares.leader.unreadable import can_be_repaired, end_of_unreadable
from logstore.disk.memory_share import scaled
from logstore.disk.storage import StorageError
from logstore.log import LogSlice
from logstore.segments.loads import Load
from replication.committed_reader import CommittedReader, is_remote
from replication.partition import LocalReplica

WINDOW: Final = 64 * 1024
"""Bytes that are read at once. A larger batch stays in its file, unless it is shortened."""
SHORTENED_FROM: Final = 1024
MAX_SHORTENED_BYTES: Final = 4 * 1024 * 1024
MAX_SHORTENED_RECORDS: Final = 100_000
"""Limits of a batch that is shortened, also after decompression. A larger one would hold the event loop."""
MAX_KEPT_BYTES: Final = 64 * 1024 * 1024
"""Limit of the batches that all share partitions of a broker keep between fetches."""

_PARSED_BATCH_BYTES: Final = 600
_END: Final = attrgetter("end")

Payload = bytes | memoryview | LogSlice


class _Records:
    """The decompressed records of a batch, with the positions of as many records as were needed."""

    def __init__(self, data: bytes, start: int) -> None:
        self._data = data
        self._positions = array("I", [start])

    def between(self, first: int, end: int) -> bytes:
        """The records with these numbers. Raises KafkaError."""
        data = self._data
        positions = self._positions
        if end >= len(positions):
            starts = record_starts(data, positions[-1], end + 1 - len(positions))
            if starts[-1] > len(data):
                raise KafkaError(ErrorCode.INVALID_RECORD)
            positions.extend(starts[1:])
        return data[positions[first] : positions[end]]


class StoredBatch(msgspec.Struct, gc=False):
    """A batch of the log; see `Batch`."""

    first: int
    end: int
    size: int
    is_deliverable: bool
    header: BatchHeader
    data: memoryview | LogSlice
    records: _Records | None = None
    is_damaged: bool = False
    """Whether shortening has failed. The client then gets the stored bytes, and finds the damage itself."""


class _Window(msgspec.Struct):
    """The result of one read, which covers the offsets from `first` to before `end`."""

    first: int
    end: int
    size: int
    unparsed: Iterator[StoredBatch]
    batches: list[StoredBatch] = []

    def at(self, offset: int) -> StoredBatch | None:
        batches = self.batches
        if batches and offset < batches[-1].end:
            return batches[bisect_right(batches, offset, key=_END)]
        for batch in self.unparsed:
            batches.append(batch)
            self.size += _PARSED_BATCH_BYTES
            if offset < batch.end:
                return batch
        return None


class KeptBytes:
    """Keeps the readers of a broker within MAX_KEPT_BYTES. The least recently used reader gives way."""

    def __init__(self) -> None:
        self._sizes: dict[StoredBatches, int] = {}
        self.total = 0

    def note(self, reader: StoredBatches, size: int) -> None:
        """Record the bytes that a reader keeps now."""
        self.total += size - self._sizes.pop(reader, 0)
        if size:
            self._sizes[reader] = size
            while self.total > scaled(MAX_KEPT_BYTES):
                next(iter(self._sizes)).clear()


class StoredBatches:
    """The committed batches of one replica, as one share group may read them; see `Batches`."""

    def __init__(
        self, replica: LocalReplica, kept: KeptBytes, on_storage_failure: Callable[[BaseException], None]
    ) -> None:
        self._replica = replica
        self._kept = kept
        self._on_storage_failure = on_storage_failure
        self._read_committed = False
        self._reader = CommittedReader(replica)
        self._windows: list[_Window] = []
        """At most two, the latest used first. Redeliveries thus do not push out the new records."""
        self.start = 0
        self.end = 0
        self.awaited: Load | None = None
        """The load of the batches at which the last acquisition has stopped."""

    def begin(self, end: int, *, read_committed: bool) -> None:
        """Prepare for one acquisition below `end`."""
        if read_committed != self._read_committed:
            self._read_committed = read_committed
            self._reader = CommittedReader(self._replica, read_committed=read_committed)
            self.clear()
        self.start = self._replica.log.start_offset
        self.end = end
        self.awaited = None

    def finish(self, start: int) -> None:
        """End an acquisition. Keeps only the batches that are in memory, and have offsets from `start` on."""
        self._windows = [window for window in self._windows if window.size and window.end > start]
        self._kept.note(self, sum([window.size for window in self._windows]))

    def clear(self) -> None:
        """Keep nothing."""
        self._windows = []
        self._kept.note(self, 0)

    def at(self, offset: int) -> StoredBatch | None:
        """See `Batches`."""
        try:
            for window in self._windows:
                if window.first <= offset < window.end and (batch := window.at(offset)) is not None:
                    if window is not self._windows[0]:
                        self._windows.reverse()
                    return batch
            log = self._replica.log
            read = partial(self._window_at, offset)
            if self.awaited is not None:
                return None
            new = read() if log.integrity.is_fresh(offset) else self._reader.attempt(offset, read)
            if not isinstance(new, _Window):
                self.awaited = new
                return None
            self._windows = [new, *self._windows[:1]]
            if (batch := new.at(offset)) is None:
                code = ErrorCode.KAFKA_STORAGE_ERROR if is_remote(log, offset) else ErrorCode.CORRUPT_MESSAGE
                raise KafkaError(code, f"no batch at offset {offset}")
            return batch
        except StorageError as error:
            self._on_storage_failure(error)
            raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR) from error

    @property
    def can_be_repaired(self) -> bool:
        """See `Batches`."""
        return can_be_repaired(self._replica)

    def end_of_unreadable(self, offset: int) -> int:
        """See `Batches`."""
        try:
            return end_of_unreadable(self._replica.log, offset)
        except StorageError as error:
            self._on_storage_failure(error)
            return offset

    def _window_at(self, offset: int) -> _Window | None:
        try:
            found, aborted = self._reader.slice_at(offset, WINDOW, self.end)
        except KafkaError:  # damage may hide the outcome of a later batch only
            found, aborted = self._reader.slice_at(offset, 1, self.end)
        return self._read(offset, found, aborted) if found.size else None

    def _read(self, offset: int, found: LogSlice, aborted: Collection[int]) -> _Window:
        if found.size > WINDOW:
            is_checked = found.size <= MAX_SHORTENED_BYTES
            head = found.file.read_at(found.position, found.size if is_checked else BATCH_OVERHEAD)
            header = read_header(head)
            is_whole = header.size == found.size and (not is_checked or check_crc(head, 0, header))
            batches = [self._batch(header, found, aborted)] if is_whole else []
            # The size 0 ends the window with this acquisition, because the file may go.
            return _Window(offset, found.next_offset, 0, iter(()), batches)
        parsed = self._whole_batches(memoryview(found.present()), aborted)
        return _Window(offset, found.next_offset, found.size, iter(list(parsed)) if aborted else parsed)

    def _whole_batches(self, data: memoryview, aborted: Collection[int]) -> Iterator[StoredBatch]:
        """The batches before the first damaged one."""
        with suppress(KafkaError):
            for at, header in headers(data):
                if not check_crc(data, at, header):
                    return
                yield self._batch(header, data[at : at + header.size], aborted)

    def _batch(
        self, header: BatchHeader, data: memoryview | LogSlice, aborted: Collection[int]
    ) -> StoredBatch:
        first = header.base_offset
        attributes = header.attributes
        end = first + header.last_offset_delta + 1
        is_deliverable = header.record_count > 0 and not attributes & CONTROL
        if is_deliverable and header.producer_id in aborted:
            is_deliverable = not self._reader.is_aborted(header)
        return StoredBatch(first, end, header.batch_length + LOG_OVERHEAD, is_deliverable, header, data)

    def payload(self, batch: StoredBatch, ranges: Sequence[tuple[int, int]]) -> Payload:
        """One valid batch that has the acquired ranges: the stored batch, or a shortened copy."""
        if not SHORTENED_FROM <= batch.size <= MAX_SHORTENED_BYTES or batch.is_damaged:
            return batch.data
        header = batch.header
        count = sum([end - first for first, end in ranges])
        # After a compaction, a record's offset no longer tells its position.
        has_gaps = header.record_count != batch.end - batch.first
        if has_gaps or not 2 * count <= header.record_count <= MAX_SHORTENED_RECORDS:
            return batch.data
        try:
            records = batch.records or self._open(batch)
            section = b"".join(
                [records.between(first - batch.first, end - batch.first) for first, end in ranges]
            )
        except KafkaError, StorageError:
            batch.is_damaged = True
            return batch.data
        plain = header._replace(attributes=header.attributes & ~COMPRESSION_MASK)
        return shortened_batch(plain, count, header.max_timestamp, section, None)

    def _open(self, batch: StoredBatch) -> _Records:
        """Read and decompress a batch. Shortening gives a new checksum, so the stored one is checked here."""
        header = batch.header
        data = bytes(batch.data.bytes() if isinstance(batch.data, LogSlice) else batch.data)
        if not check_crc(data, 0, header):
            raise KafkaError(ErrorCode.CORRUPT_MESSAGE)
        batch.data = memoryview(data)
        self._charge(batch, batch.size)
        if header.attributes & COMPRESSION_MASK:
            section = decompress(header.compression, batch.data[BATCH_OVERHEAD:], MAX_SHORTENED_BYTES)
            self._charge(batch, len(section))
            batch.records = _Records(section, 0)
        else:
            batch.records = _Records(data, BATCH_OVERHEAD)
        return batch.records

    def _charge(self, batch: StoredBatch, size: int) -> None:
        for window in self._windows:
            if window.first < batch.end <= window.end:
                window.first = min(window.first, batch.first)
                window.size += size
