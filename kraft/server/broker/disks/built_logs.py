"""Keeps the directories in which logs are built from a backup, until their replicas open them.

Such a directory has the name of a deleted log. So the next start removes it, and a short log never counts.
"""

from uuid import UUID

from kafkawire.aliases import PartitionName
from kraft.server.broker.disks.deleted_logs import DeletedLogs
from kraft.server.broker.disks.log_names import DELETED, parent_of
from kraft.server.broker.disks.placement import Placement
from logstore.disk.storage import Storage


class BuiltLogs:
    """The logs that are whole, by topic id and partition."""

    def __init__(self, storage: Storage, placement: Placement, deleted: DeletedLogs) -> None:
        self.storage = storage
        self._placement = placement
        self._deleted = deleted
        self._whole: dict[tuple[UUID, int], tuple[str, dict[str, int]]] = {}

    def __contains__(self, key: tuple[UUID, int]) -> bool:
        return key in self._whole

    def choose(self, key: PartitionName, token: str) -> str:
        """The path for a new attempt, which `add` or `discard` ends. `token` is never used again."""
        return f"{self._placement.choose(key)}/{key[0][:150]}-{key[1]}.{token}.restoring{DELETED}"

    def add(self, topic_id: UUID, index: int, directory: str, checkpoints: dict[str, int]) -> None:
        """Note a log that is synced and closed."""
        self._whole[topic_id, index] = directory, checkpoints

    def discard(self, directory: str) -> None:
        """Have the directory of a failed attempt removed."""
        self._placement.remove(directory)
        self._deleted.add(None, directory)

    def forget(self, topic_id: UUID, index: int) -> None:
        """Discard a whole log, unless its replica has opened the log."""
        if (unused := self._whole.pop((topic_id, index), None)) is not None:
            self.discard(unused[0])

    def put_in_place(self, topic_id: UUID, key: PartitionName) -> tuple[str, dict[str, int]]:
        """Give a log its name. Returns its log directory and checkpoints. Raises StorageError."""
        directory, checkpoints = self._whole.pop((topic_id, key[1]))
        parent = parent_of(directory)
        self.storage.rename(directory, f"{parent}/{key[0]}-{key[1]}")
        return parent, checkpoints

    def drop(self, path: str) -> None:
        """Forget the logs in a log directory that has gone offline."""
        self._whole = {key: built for key, built in self._whole.items() if parent_of(built[0]) != path}
