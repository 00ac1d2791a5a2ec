"""Chooses the log directory of a new log, and remembers the logs whose own directories are not synced yet."""

from collections.abc import Iterable, Iterator

from kraft.server.broker.disks.directory_states import DirectoryStates
from kraft.server.broker.disks.log_names import parent_of
from kraft.server.broker.disks.partition_metadata import PARTITION_METADATA
from kraft.server.broker.disks.reserve import DiskReserve
from logstore.disk.storage import Storage, Syncable
from logstore.log import Log
from logstore.segments.segment_files import FileSync

MAX_PREFERENCES = 10_000
"""Limit of the remembered directories for replicas that do not exist yet. The oldest is evicted."""


class Placement:
    """Counts the logs in each log directory, open or not."""

    def __init__(self, storage: Storage, states: DirectoryStates, reserve: DiskReserve) -> None:
        self._storage = storage
        self._states = states
        self._reserve = reserve
        self._counts = dict.fromkeys(states.paths, 0)
        self._preferred: dict[tuple[str, int], str] = {}
        self._unsynced: dict[str, None] = {}

    def add(self, parent: str) -> None:
        """Count a log that was found in a log directory, or has moved there."""
        self._counts[parent] += 1

    def remove(self, directory: str) -> None:
        """Forget the log in `directory`. Without syncs, the entries of deleted topics would pile up."""
        self._counts[parent_of(directory)] -= 1
        self._unsynced.pop(directory, None)

    def sync_later(self, directory: str) -> None:
        """Have a log's directory synced in a thread: a thousand syncs here would block the broker."""
        self._unsynced[directory] = None

    def choose(self, key: tuple[str, int]) -> str:
        """The directory of a new log: the preferred one, else the one with the fewest logs.

        Full directories come after those with room, and cordoned directories last.
        """
        preferred = self._preferred.pop(key, None)
        cordoned = self._states.cordoned
        volumes = self._reserve.volumes
        parent = min(
            self._states.online,
            key=lambda path: (path in cordoned, volumes[path].is_full, path != preferred, self._counts[path]),
        )
        self.add(parent)
        self.sync_later(f"{parent}/{key[0]}-{key[1]}")
        return parent

    def prefer(self, topic: str, index: int, path: str) -> None:
        """Prefer the log directory `path` for a future replica. The preference ends with the process."""
        self._preferred[topic, index] = path
        if len(self._preferred) > MAX_PREFERENCES:
            del self._preferred[next(iter(self._preferred))]

    def take_unsynced_directories(self, logs: Iterable[Log] | None = None) -> list[Syncable]:
        """The directories to sync before any records, so that new logs survive a power loss.

        Covers `logs`, or all new logs. Each directory is returned once.
        """
        wanted = tuple(self._unsynced) if logs is None else [log.directory for log in logs]
        unsynced = [directory for directory in wanted if directory in self._unsynced]
        for directory in unsynced:
            del self._unsynced[directory]
        return [_NewDirectory(self._storage, directory) for directory in unsynced]


class _NewDirectory(FileSync):
    """The unsynced directory of a new log: its name and its topic id."""

    def __init__(self, storage: Storage, directory: str) -> None:
        super().__init__(storage, f"{directory}/{PARTITION_METADATA}")
        self._directory = directory

    def steps(self) -> Iterator[None]:
        """See `FileSync`. Nothing happens if the directory was deleted meanwhile."""
        yield from super().steps()
        # No power loss needs this sync: the log's first sync, which follows in the same job, repeats it.
        self._storage.sync_directory(self._directory)
        self._storage.sync_directory(self._directory.rpartition("/")[0])
