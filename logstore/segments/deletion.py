"""Delays the removal of deleted segments, since a fetch may still be sending their files."""

from __future__ import annotations

from logstore.disk.files import (
    ABORTED_INDEX,
    DELETED,
    LOG,
    OFFSET_INDEX,
    PRODUCER_SNAPSHOT,
    TIME_INDEX,
)
from logstore.disk.storage import File, Storage
from logstore.segments.segment import Segment

_SUFFIXES = (OFFSET_INDEX, TIME_INDEX, ABORTED_INDEX)


class ExpiredFile:
    """The open file of a deleted segment that has no readers left."""

    __slots__ = ("_file", "_path", "_storage")

    def __init__(self, storage: Storage, file: File, path: str) -> None:
        self._storage = storage
        self._file = file
        self._path = path

    def remove(self) -> int:
        """Close and remove the file, which is slow for a large file.

        Returns 1, the number of removed files. Raises StorageError.
        """
        self._file.close()
        self._storage.remove(self._path)
        return 1


class DeletedSegments:
    """Renames the files of a segment at once, and returns them for removal after a delay."""

    def __init__(self, storage: Storage) -> None:
        self._storage = storage
        # (removal time in ms, None until the next check; the open file; its path)
        self._waiting: list[tuple[int | None, File, str]] = []

    def __len__(self) -> int:
        return len(self._waiting)

    def add(self, segment: Segment, *, keep_snapshot: bool = False) -> None:
        """Remove the segment from the log's directory listing; raises StorageError.

        The log file goes first: the other files are then orphans, which the next start removes. The producer
        snapshot is kept for a segment that replaces this segment.
        """
        path = segment.path(LOG)
        self._storage.rename(path, path + DELETED)
        if not keep_snapshot:
            self._storage.remove(segment.path(PRODUCER_SNAPSHOT))
        for suffix in _SUFFIXES:
            self._storage.remove(segment.path(suffix))
        self._waiting.append((None, segment.file, path + DELETED))

    def take_expired(self, now_ms: int, delay_ms: int) -> list[ExpiredFile]:
        """The files that were deleted `delay_ms` ago, to be removed by the caller.

        The delay counts from the first call after the deletion.
        """
        waiting = self._waiting
        if not waiting:
            return []
        self._waiting = []
        expired = []
        for due, file, path in waiting:
            due_ms = now_ms + delay_ms if due is None else due
            if due_ms > now_ms:
                self._waiting.append((due_ms, file, path))
                continue
            expired.append(ExpiredFile(self._storage, file, path))
        return expired

    def close(self) -> None:
        """Close all files. The next start removes them."""
        for _, file, _ in self._waiting:
            file.close()
        self._waiting.clear()
