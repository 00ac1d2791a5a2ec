"""Delays the removal of deleted segments, since a fetch may still be sending their files."""

from logstore.disk.files import (
    DELETED,
    ENTRIES,
    LOG,
    PRODUCER_SNAPSHOT,
    SEGMENT_INDEXES,
)
from logstore.disk.storage import File, Storage, StorageFullError
from logstore.segments.segment import Segment
from logstore.segments.segment_files import SegmentFile


class ExpiredFile:
    """The file of a deleted segment that has no readers left."""

    __slots__ = ("_file", "_storage")

    def __init__(self, storage: Storage, file: File) -> None:
        self._storage = storage
        self._file = file

    def remove(self) -> int:
        """Close and remove the file, which is slow for a large file.

        Returns 1, the number of removed files. Raises StorageError.
        """
        self._file.close()
        self._storage.remove(self._file.path)
        return 1


class DeletedSegments:
    """Renames the files of a segment at once, and returns them for removal after a delay."""

    def __init__(self, storage: Storage) -> None:
        self._storage = storage
        self.was_used = False
        """Whether this process has deleted a segment of the log."""
        # (time of the first check in ms, None until then; the file)
        self._waiting: list[tuple[int | None, File]] = []

    def __len__(self) -> int:
        return len(self._waiting)

    def add(self, segment: Segment, *, keep_snapshot: bool = False) -> None:
        """Remove the segment from the log's directory listing; raises StorageError.

        The entries go first, since they would show a lost segment. The log file is next: the other files are
        then orphans, which the next start removes. The producer snapshot is kept for a segment that replaces
        this segment.
        """
        if not self.put_away(segment, keep_snapshot=keep_snapshot):
            # The full disk has no room for a new name, and a deletion is the way to get room.
            segment.file.unlink()
            self._remove_small_files(segment, keep_snapshot)
        self.note(segment)

    def put_away(self, segment: Segment, *, keep_snapshot: bool = False) -> bool:
        """The part of `add` that a thread may do; `note` must follow. False after a full disk."""
        self._storage.remove(segment.path(ENTRIES))
        # Readers open the file by its name, and an earlier segment of this offset may still have readers.
        path = segment.path(LOG + DELETED)
        number = 0
        while self._storage.exists(path):
            number += 1
            path = segment.path(f"{LOG}.{number}{DELETED}")
        try:
            segment.file.rename(path)
        except StorageFullError:
            return False
        self._remove_small_files(segment, keep_snapshot)
        return True

    def _remove_small_files(self, segment: Segment, keep_snapshot: bool) -> None:
        if not keep_snapshot:
            self._storage.remove(segment.path(PRODUCER_SNAPSHOT))
        for suffix in SEGMENT_INDEXES:
            self._storage.remove(segment.path(suffix))

    def note(self, segment: Segment) -> None:
        """Begin the delay of a segment that was put away."""
        self.was_used = True
        self._waiting.append((None, segment.file))

    def take_expired(self, now_ms: int, delay_ms: int) -> list[ExpiredFile]:
        """The files that were deleted `delay_ms` ago, to be removed by the caller.

        The delay counts from the first call after the deletion.
        """
        waiting = self._waiting
        if not waiting:
            return []
        self._waiting = []
        expired = []
        for since, file in waiting:
            since_ms = now_ms if since is None else since
            if since_ms + delay_ms > now_ms:
                self._waiting.append((since_ms, file))
            else:
                expired.append(ExpiredFile(self._storage, file))
        return expired

    def relocate(self, directory: str) -> None:
        """Follow the files to the new name of their directory."""
        for _, file in self._waiting:
            if isinstance(file, SegmentFile):
                file.relocate(directory)

    def close(self) -> None:
        """Close all files. The next start removes them."""
        for _, file in self._waiting:
            file.close()
        self._waiting.clear()
