"""Tracks a log's recovery point, and the files that need a sync."""

from logstore.checkpoints import LEADER_EPOCHS
from logstore.disk.storage import DirectoryNames, Storage, Syncable
from logstore.segments.segment_files import FileSync
from logstore.segments.segments import Segments


class LogSyncState:
    """The sync state of a log. All records below `recovery_point` survive a power loss."""

    __slots__ = (
        "_bounds",
        "_directory",
        "_storage",
        "_syncs",
        "epochs_changed",
        "lacks_room",
        "names_changed",
        "recovery_point",
        "torn_from",
        "unsynced",
    )

    def __init__(self, storage: Storage, directory: str, recovery_point: int) -> None:
        self._storage = storage
        self._directory = directory
        self.recovery_point = recovery_point
        self.torn_from: int | None = None
        """The start of an unsynced hole that recovery has kept. The recovery point stays below it."""
        self.names_changed = True
        """Whether files were created, renamed or removed since the directory was last synced."""
        self.epochs_changed = True
        """Whether the leader epoch checkpoint was written since its last sync."""
        self.lacks_room = False
        """Whether the next sync goes on without the epochs or the manifest, which found the disk full."""
        self.unsynced: list[str] = []
        """Paths of further files that were written and not synced: indexes, snapshots."""
        self._syncs: list[int] = []  # the log's end when each running sync was requested
        self._bounds: list[int] = []  # the highest offset that each running sync can confirm

    def note_written(self, path: str) -> None:
        """Have the next sync cover a file."""
        if path not in self.unsynced:
            self.unsynced.append(path)

    def is_synced(self, end_offset: int) -> bool:
        """Whether the records, and all files that a recovery needs, are durable."""
        return self.recovery_point >= end_offset and not (self.names_changed or self.unsynced or self._syncs)

    def files(self, segments: Segments, end_offset: int) -> list[Syncable]:
        """The files to sync so that all records below `end_offset` are durable; raises StorageError.

        Call `synced_to` afterwards. A failed sync fails the log.
        """
        files: list[Syncable] = [segments.files.sync_of(segments.active.file)]
        # A segment that ends at the recovery point counts: the removal of a torn write may be unsynced.
        if segments.active.base_offset >= self.recovery_point:
            for segment in reversed(segments.all[:-1]):
                if segment.next_offset < self.recovery_point:
                    break
                files.append(segments.files.sync_of(segment.file))
        files += [FileSync(self._storage, path) for path in self.unsynced]
        self.unsynced.clear()
        if self.epochs_changed:
            self.epochs_changed = False
            files.append(FileSync(self._storage, f"{self._directory}/{LEADER_EPOCHS}"))
        if self.names_changed:
            self.names_changed = False
            files.append(DirectoryNames(self._storage, self._directory))
        self.lacks_room = False
        self._syncs.append(end_offset)
        self._bounds.append(end_offset if self.torn_from is None else min(self.torn_from, end_offset))
        return files

    def synced_to(self, offset: int) -> None:
        """Record the completed sync that was requested at log end `offset`."""
        if offset not in self._syncs:
            raise ValueError(f"no sync to {offset} is under way")
        number = self._syncs.index(offset)
        self.recovery_point = max(self.recovery_point, self._bounds[number])
        del self._syncs[number], self._bounds[number]

    def relocate(self, directory: str) -> None:
        """See `Log.relocate`."""
        self.unsynced = [directory + path.removeprefix(self._directory) for path in self.unsynced]
        self._directory = directory

    def lower(self, offset: int) -> None:
        """Lower the recovery point, and the reach of running syncs, to `offset`."""
        self.recovery_point = min(self.recovery_point, offset)
        self._bounds = [min(bound, offset) for bound in self._bounds]
