"""Marks the last entry that the journal has synced, so that a start can tell rot from a torn write.

The mark is written after each sync, and is itself not synced. After a power loss the mark may be too low,
which hides damage to the newest entries. The mark is never too high, because it is lowered durably before a
truncation.
"""

from struct import Struct
from typing import NamedTuple

from crc32c import crc32c

from logstore.disk.storage import File, Storage

MARK_FILE = "quorum-synced"
UNKNOWN_TERM = -1
_FIELDS = Struct(">qi")
_CHECKSUM = Struct(">I")


class SyncedEntry(NamedTuple):
    """The index and term of a synced entry."""

    last_index: int = 0
    term: int = UNKNOWN_TERM


def _encode(mark: SyncedEntry) -> bytes:
    fields = _FIELDS.pack(*mark)
    return fields + _CHECKSUM.pack(crc32c(fields))


def read_mark(storage: Storage, directory: str) -> SyncedEntry:
    """The stored mark; index 0 if the file is missing or damaged. Raises StorageError."""
    try:
        file = storage.open(f"{directory}/{MARK_FILE}")
    except FileNotFoundError:
        return SyncedEntry()
    try:
        data = file.read_at(0, _FIELDS.size + _CHECKSUM.size)
    finally:
        file.close()
    mark = SyncedEntry(*_FIELDS.unpack_from(data)) if len(data) >= _FIELDS.size else SyncedEntry()
    return mark if _encode(mark) == data else SyncedEntry()


class SyncedMark:
    """Writes the mark. Does nothing before `open`. All methods raise StorageError."""

    def __init__(self, storage: Storage, directory: str) -> None:
        self._storage = storage
        self._directory = directory
        self._file: File | None = None
        self._mark = SyncedEntry()

    def open(self) -> None:
        """Begin to keep the mark."""
        if self._file is None:
            self._mark = read_mark(self._storage, self._directory)
            self._file = self._storage.open(f"{self._directory}/{MARK_FILE}", create=True)

    def advance(self, last_index: int, term: int) -> None:
        """Mark an entry that has just been synced."""
        if self._file is not None and self._mark != (last_index, term):
            self._mark = SyncedEntry(last_index, term)
            self._file.write_at(0, _encode(self._mark))

    def lower(self, last_index: int) -> None:
        """Give up the entries after `last_index`, durably."""
        if self._file is not None:
            self.advance(min(last_index, self._mark.last_index), UNKNOWN_TERM)
            self._file.sync()

    def close(self) -> None:
        """Close the file."""
        if self._file is not None:
            self._file.close()
