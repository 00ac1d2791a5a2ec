"""Records the offset below which a log may lack tombstones and transaction markers.

Compaction *purges* both after `delete.retention.ms`. A replica that ends below a purge can no longer learn
which of its keys are deleted and how its transactions ended (see `replication.missed_purges`).

The offset is the name of an empty file, `<offset>.purged`. A rename changes the offset atomically, and the
file has no bytes that could rot.
"""

from collections.abc import Iterable

from logstore.disk.files import PURGED, offset_in_name, path_of
from logstore.disk.storage import Storage


def stored_purge(names: Iterable[str]) -> int | None:
    """The offset among the file names of a log, or None."""
    offsets = (offset_in_name(name, PURGED) for name in names)
    return max((offset for offset in offsets if offset is not None), default=None)


class Purges:
    """The purges of one log.

    `end` is None until the log is first cleaned. `count` rises whenever this process purges.
    """

    __slots__ = ("_directory", "_storage", "count", "end")

    def __init__(self, storage: Storage, directory: str, end: int | None) -> None:
        self._storage = storage
        self._directory = directory
        self.end = end
        self.count = 0

    def relocate(self, directory: str) -> None:
        """See `Log.relocate`."""
        self._directory = directory

    def store(self, end: int) -> None:
        """Change the offset. The next sync of the directory makes the change durable. Raises StorageError."""
        path = path_of(self._directory, end, PURGED)
        if self.end is None or not self._storage.exists(path_of(self._directory, self.end, PURGED)):
            self._storage.open(path, create=True).close()
        elif end != self.end:
            self._storage.rename(path_of(self._directory, self.end, PURGED), path)
        self.end = end
