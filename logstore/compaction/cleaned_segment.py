"""Reads closed segments and writes their replacement, a chunk at a time."""

from __future__ import annotations

from functools import partial

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import BATCH_OVERHEAD, BatchHeader, check_crc, read_header
from logstore.disk.files import ABORTED_INDEX, CLEANED, LOG, path_of, sync_file, write_whole
from logstore.disk.storage import Storage, write_paced
from logstore.segments.aborted import AbortedTransaction, AbortedTransactions
from logstore.segments.indexes import Indexes
from logstore.segments.segment import Segment
from logstore.steps import BlockingRead, LogSteps, in_thread

_LARGEST_FILE = 2**31 - 1
"""Positions in an index are int32."""


class BatchReader:
    """The batches of a segment from `position` on, with their checksums verified."""

    __slots__ = ("_chunk", "_data", "_segment", "_start", "position")

    def __init__(self, segment: Segment, position: int, chunk: int) -> None:
        self._segment = segment
        self._chunk = max(chunk, BATCH_OVERHEAD)
        self._data = b""
        self._start = self.position = position

    @property
    def at_end(self) -> bool:
        """Whether there is no further batch."""
        return self.position >= self._segment.size

    def next(self) -> LogSteps[tuple[BatchHeader, bytes]]:
        """The next batch. Raises KafkaError(CORRUPT_MESSAGE) if it is corrupt, or StorageError."""
        try:
            return (yield from self._next())
        except KafkaError:
            self._segment.file.report_damage()
            raise

    def _next(self) -> LogSteps[tuple[BatchHeader, bytes]]:
        if self.position + BATCH_OVERHEAD > self._start + len(self._data):
            yield from self._fill(self._chunk)
        header = read_header(self._data, self.position - self._start)
        following = self.position + header.size
        if following > self._segment.size:
            raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"a batch of {header.size} bytes at {self.position}")
        if following > self._start + len(self._data):
            yield from self._fill(max(self._chunk, header.size))
        at = self.position - self._start
        if not check_crc(self._data, at, header):
            raise KafkaError(
                ErrorCode.CORRUPT_MESSAGE, f"the batch at offset {header.base_offset} is damaged"
            )
        self.position = following
        return header, self._data[at : at + header.size]

    def _fill(self, size: int) -> LogSteps[None]:
        start = self.position
        size = min(size, self._segment.size - start)
        yield from self._segment.at_hand(self._segment.file.open_at_hand)
        reading = BlockingRead(partial(self._segment.file.reader(), start, size), size)
        yield reading
        self._start, self._data = start, reading.result


class CleanedSegment:
    """A segment being written under names that end in `.cleaned`. Its timestamps come from its batches."""

    __slots__ = (
        "_aborted",
        "_base_offset",
        "_chunk",
        "_directory",
        "_file",
        "_indexes",
        "_pending",
        "_pending_size",
        "_storage",
        "size",
    )

    def __init__(
        self, storage: Storage, directory: str, base_offset: int, *, interval: int, chunk: int
    ) -> None:
        """`interval` is `index.interval.bytes`, and `chunk` is the bytes per write.

        Raises StorageError, or FileNotFoundError if the log was deleted.
        """
        self._storage = storage
        self._directory = directory
        self._base_offset = base_offset
        self._chunk = chunk
        self._indexes = Indexes(base_offset, interval)
        self._aborted = AbortedTransactions()
        self._pending: list[bytes] = []
        self._pending_size = 0
        self.size = 0
        self._file = storage.open(path_of(directory, base_offset, LOG) + CLEANED, create=True)
        self._file.truncate(0)

    def has_room(self, size: int) -> bool:
        """Whether the file can take `size` more bytes."""
        return self.size + size <= _LARGEST_FILE

    def add(self, data: bytes) -> LogSteps[None]:
        """Append a batch; raises StorageError, or KafkaError if the file would be too large."""
        header = read_header(data)
        if not self.has_room(header.size):
            raise KafkaError(ErrorCode.RECORD_LIST_TOO_LARGE, "cleaning makes the segment too large")
        self._indexes.add(self.size, header.size, header.next_offset, header.largest_timestamp)
        self.size += header.size
        self._pending.append(data)
        self._pending_size += len(data)
        if self._pending_size >= self._chunk:
            yield from self._write()

    def note_aborted(self, transaction: AbortedTransaction) -> None:
        """Index an aborted transaction that still has batches."""
        self._aborted.append(transaction)

    def _write(self) -> LogSteps[None]:
        data, position = b"".join(self._pending), self.size - self._pending_size
        self._pending.clear()
        self._pending_size = 0
        yield from in_thread(lambda: write_paced(self._file, position, data), len(data))

    def finish(self) -> LogSteps[None]:
        """Write and sync all files of the segment. Raises StorageError, FileNotFoundError."""
        yield from self._write()
        yield from in_thread(self._complete)

    def _complete(self) -> None:
        aborted = path_of(self._directory, self._base_offset, ABORTED_INDEX) + CLEANED
        write_whole(self._storage, aborted, self._aborted.encode())
        indexes = self._indexes.save(self._storage, self._directory, self._base_offset, suffix=CLEANED)
        self._file.sync()
        for path in (*indexes, aborted):
            sync_file(self._storage, path)
        self._storage.sync_directory(self._directory)

    def close(self) -> None:
        """Close the file."""
        self._file.close()
