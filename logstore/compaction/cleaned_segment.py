"""Reads closed segments and writes their replacement, a chunk at a time."""

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import BatchHeader, ControlRecord, read_header
from logstore.disk.files import ABORTED_INDEX, CLEANED, LOG, path_of, sync_file, write_whole
from logstore.disk.storage import write_paced
from logstore.segments.aborted import AbortedTransactions
from logstore.segments.entries import Entries, Entry
from logstore.segments.indexes import Indexes
from logstore.segments.segment import Segment
from logstore.segments.segment_files import SegmentFiles
from logstore.segments.walk import Batch, LogFacts, Source, walk
from logstore.steps import LogSteps, in_thread

_LARGEST_FILE = 2**31 - 1
"""Positions in an index are int32."""


class BatchReader:
    """The verified batches of a segment, from the batch that ends after the offset `start` on."""

    __slots__ = ("_reached", "_segment", "_start", "_walk")

    def __init__(self, segment: Segment, facts: LogFacts, chunk: int, start: int = 0) -> None:
        self._segment = segment
        self._start = start
        self._reached = max(start, segment.base_offset)
        self._walk = walk(segment, facts, Source.CACHE, start=start, chunk=chunk, locates=False)

    @property
    def at_end(self) -> bool:
        """Whether there is no further batch."""
        return self._reached >= self._segment.next_offset

    def next(self) -> LogSteps[tuple[BatchHeader, bytes]]:
        """The next batch. Raises KafkaError(CORRUPT_MESSAGE) if it is corrupt or missing; StorageError."""
        for found in self._walk:
            if not isinstance(found, tuple):
                yield found
            elif found.end > self._start:
                if not isinstance(found, Batch) or found.is_lost:
                    break
                self._reached = found.end
                return found.header, bytes(found.data)
        self._segment.file.report_damage()
        raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"the batch at offset {self._reached} is damaged")


class CleanedSegment:
    """A segment being written under names that end in `.cleaned`. Its timestamps come from its batches."""

    __slots__ = (
        "_base_offset",
        "_chunk",
        "_directory",
        "_entries",
        "_file",
        "_indexes",
        "_pending",
        "_pending_size",
        "_storage",
        "aborted",
        "size",
    )

    def __init__(self, files: SegmentFiles, base_offset: int, *, interval: int, chunk: int) -> None:
        """`interval` is `index.interval.bytes`, and `chunk` is the bytes per write.

        Raises StorageError, or FileNotFoundError if the log was deleted.
        """
        storage = files.storage
        self._storage = storage
        directory = files.directory
        self._directory = directory
        self._base_offset = base_offset
        self._chunk = chunk
        self._indexes = Indexes(base_offset, interval)
        self.aborted = AbortedTransactions()
        """The aborted transactions that still have batches."""
        self._entries = Entries(files, base_offset, CLEANED) if files.keeps_entries else None
        self._pending: list[bytes] = []
        self._pending_size = 0
        self.size = 0
        self._file = storage.open(path_of(directory, base_offset, LOG) + CLEANED, create=True)
        self._file.truncate(0)
        if self._entries is not None:
            storage.remove(self._entries.path)

    def has_room(self, size: int) -> bool:
        """Whether the file can take `size` more bytes."""
        return self.size + size <= _LARGEST_FILE

    def add(self, data: bytes) -> LogSteps[None]:
        """Append a batch; raises StorageError, or KafkaError if the file would be too large."""
        header = read_header(data)
        if not self.has_room(header.size):
            raise KafkaError(ErrorCode.RECORD_LIST_TOO_LARGE, "cleaning makes the segment too large")
        self._indexes.add(self.size, header.size, header.next_offset, header.largest_timestamp)
        if self._entries is not None:
            self._entries.add(self.size, data)
        yield from self._add_bytes(data)

    def add_hole(
        self, size: int, header: BatchHeader | None = None, control: ControlRecord | None = None
    ) -> LogSteps[None]:
        """Append zeros in place of damaged bytes. A lost batch with a known `header` keeps its entry."""
        if header is not None and self._entries is not None:
            self._entries.add_lost(Entry(self.size, header, control))
        yield from self._add_bytes(bytes(size))

    def _add_bytes(self, data: bytes) -> LogSteps[None]:
        self.size += len(data)
        self._pending.append(data)
        self._pending_size += len(data)
        if self._pending_size >= self._chunk:
            yield from self._write()

    def _write(self) -> LogSteps[None]:
        data = b"".join(self._pending)
        position = self.size - self._pending_size
        self._pending.clear()
        self._pending_size = 0
        save_entries = None if self._entries is None else self._entries.saving(0)

        def write() -> None:
            write_paced(self._file, position, data)
            if save_entries is not None:
                save_entries()

        yield from in_thread(write, len(data))

    def finish(self) -> LogSteps[None]:
        """Write and sync all files of the segment. Raises StorageError, FileNotFoundError."""
        yield from self._write()
        yield from in_thread(self._complete)

    def _complete(self) -> None:
        aborted = path_of(self._directory, self._base_offset, ABORTED_INDEX) + CLEANED
        write_whole(self._storage, aborted, self.aborted.encode())
        indexes = self._indexes.save(self._storage, self._directory, self._base_offset, suffix=CLEANED)
        self._file.sync()
        entries = () if self._entries is None else (self._entries.path,)
        for path in (*indexes, aborted, *entries):
            sync_file(self._storage, path)
        # No power loss needs this sync: a power loss keeps a prefix of a directory's changes, so the swap's
        # renames imply these names. The sync is for file systems that keep no such order.
        self._storage.sync_directory(self._directory)

    def close(self) -> None:
        """Close the file."""
        self._file.close()
