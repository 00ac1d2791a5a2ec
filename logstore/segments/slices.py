"""Byte ranges of segment files. Reads return slices, so that a shell can use `sendfile`."""

import builtins
import contextlib
from functools import partial
from typing import Final, NamedTuple

from kafkawire.aliases import Buffer
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import check_crc, headers
from logstore.disk.storage import File
from logstore.segments.loads import Load
from logstore.segments.segment_files import SegmentFile


class LogSlice(NamedTuple):
    """Whole batches in one file: `size` bytes at `position`. Empty if `size` is 0.

    The file stays readable for `file_delete_delay_ms` after its segment was deleted. A truncation may
    shorten the file at once.
    """

    file: File
    position: int
    size: int
    next_offset: int
    """The offset of the next read; -1 if the slice is empty."""
    is_old: bool = False
    """Whether the batches are not fresh, so that the page cache may lose them at any time."""
    awaited: Load | None = None
    """Set in the empty slice that stands for records that are not at hand."""

    def is_cached(self, start: int) -> bool:
        """Whether the page cache has the slice from its byte `start` on. False if the file is not open."""
        return isinstance(self.file, SegmentFile) and self.file.is_cached(
            self.position + start, self.size - start
        )

    def kept(self, start: int, size: int) -> builtins.bytes | memoryview | Load | None:
        """The bytes of a part of the slice, if a load has kept them in memory, or the load that they need.

        None if the page cache has that part. Raises StorageError.
        """
        file = self.file
        position = self.position + start
        if not isinstance(file, SegmentFile):
            return file.kept(position, size) if isinstance(file, VirtualFile) else None
        return file.loads.attempt((file, position), partial(file.kept, position, size))

    def note_sent(self) -> None:
        """Note that the reader of `kept` needs the slice no more."""
        if isinstance(self.file, VirtualFile):
            self.file.note_read(self.position + self.size)

    def load_ahead(self) -> Load | None:
        """The load that the next read will probably need."""
        if not isinstance(self.file, SegmentFile):
            return None
        return self.file.ahead(self.position + self.size, self.size * 5 // 4)

    @property
    def is_warm(self) -> bool:
        """See `SegmentFile.is_warm`."""
        return isinstance(self.file, SegmentFile) and self.file.is_warm(self.position)

    @property
    def is_from_disk(self) -> bool:
        """Whether the batches had to be loaded."""
        return isinstance(self.file, SegmentFile) and self.file.is_from_disk(self.position)

    def bytes(self) -> bytes:
        """Read the slice. Reports a short file, and raises KafkaError(CORRUPT_MESSAGE); StorageError."""
        data = self.present()
        if len(data) < self.size:
            raise self._damaged()
        return data

    def present(self) -> builtins.bytes:
        """Like `bytes`, for a reader that can use the first bytes of a short slice. Raises StorageError."""
        data = self.file.read_at(self.position, self.size)
        if len(data) < self.size:
            self._report_damage()
        return data

    def verified(self) -> builtins.bytes:
        """Read the slice, for a reader that decodes the records.

        Reports damage, and raises KafkaError(CORRUPT_MESSAGE), unless all batches are whole and match their
        checksums. Raises StorageError.
        """
        data = self.bytes()
        with contextlib.suppress(KafkaError):
            valid_bytes = sum(header.size for at, header in headers(data) if check_crc(data, at, header))
            if valid_bytes == self.size:
                return data
        self._report_damage()
        raise self._damaged()

    def _report_damage(self) -> None:
        if isinstance(self.file, SegmentFile):
            self.file.report_damage()

    def _damaged(self) -> KafkaError:
        return KafkaError(ErrorCode.CORRUPT_MESSAGE, f"a batch before offset {self.next_offset} is damaged")

    def verify(self) -> bool:
        """Read the whole slice; True if every batch's checksum matches. Raises StorageError, KafkaError."""
        data = self.present()
        return len(data) == self.size and all(check_crc(data, at, header) for at, header in headers(data))


class VirtualFile:
    """A read-only `File` on no disk. This base has no data, and is the file of the empty slice."""

    path = ""

    def kept(self, position: int, size: int) -> memoryview | Load:
        """The bytes without a copy, or their load. Unreadable bytes are left out."""
        return memoryview(self.read_at(position, size))

    def note_read(self, position: int) -> None:
        """Note that a reader needs nothing before `position`."""

    def write_at(self, position: int, data: Buffer) -> None:
        raise ValueError(f"cannot write {len(data)} bytes at {position} of a virtual file")

    def read_at(self, position: int, size: int) -> bytes:
        del position, size
        return b""

    def size(self) -> int:
        return 0

    def truncate(self, size: int) -> None:
        raise ValueError(f"cannot truncate a virtual file to {size} bytes")

    def sync(self) -> None:
        """Nothing was written."""

    def fileno(self) -> int:
        return -1

    def close(self) -> None:
        """Nothing is open."""


EMPTY_SLICE = LogSlice(VirtualFile(), 0, 0, -1)
AFTER_REMOTE_ERROR: Final = EMPTY_SLICE._replace()
"""The empty records of a failed read of the bucket, which callers recognise by their identity.

Other errors end a fetch's wait at once. This error must not: clients would retry without a pause.
"""
