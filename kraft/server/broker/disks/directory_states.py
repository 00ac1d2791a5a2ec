"""Tracks which log directories are online, offline and cordoned (KIP-858, KIP-1066).

A StorageError takes its whole log directory offline, until the process ends. The node stops instead if the
directory is the last one or holds the metadata log, or if the cluster's level is too low.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from uuid import UUID

from kraft.process.events import Events
from kraft.server.config.cordons import ALL_DIRECTORIES, directory_named
from logstore.disk.failures import is_disk_failure
from logstore.disk.storage import StorageError
from metadata.image import TopicsImage


class AmbiguousLogError(StorageError):
    """Two directories have a log of one partition, and only an operator can choose. No disk has failed."""


class DirectoryStates:
    """The states of a broker's log directories, by their paths in `log.dirs`.

    The node cannot do without the `vital` directories. `unusable` has the reason for each directory that
    failed before the broker was built. `on_offline` gets the path of each directory that goes offline.
    """

    def __init__(
        self,
        paths: Sequence[str],
        vital: Collection[str] = (),
        unusable: Mapping[str, str] | None = None,
        *,
        may_go_offline: bool = False,
        on_offline: Callable[[str], None] = lambda _path: None,
    ) -> None:
        self.paths = tuple(paths)
        self.online = self.paths
        self.offline: dict[str, str] = {}
        """The reason for each offline directory."""
        self.cordoned: frozenset[str] = frozenset()
        self.ids: Mapping[str, UUID] = {}
        """The ids of the directories that were online when the broker was built."""
        self.may_go_offline = may_go_offline
        """Whether the cluster's level allows offline directories and moves."""
        self._on_offline = on_offline
        self._vital = vital
        self._node_id = -1
        self._topics = TopicsImage()
        self._events = Events("log")
        for path, reason in (unusable or {}).items():
            self._take_offline(path, reason)

    def named(self, name: str) -> str | None:
        """The directory that a client or a setting calls `name`, or None."""
        return directory_named(name, self.paths)

    def follow(self, node_id: int, topics: TopicsImage) -> None:
        """Take the newest topics, before the replicas of the broker `node_id` get them."""
        self._node_id = node_id
        self._topics = topics

    def tied_to(self, topic_id: UUID, index: int) -> Collection[str] | None:
        """The directories in which a replica's log counts (see `reported_logs`); None for all."""
        partition = self._topics.partition(topic_id.bytes, index)
        if partition is not None:
            for member in partition.former_isr:
                if member.broker_id == self._node_id and member.log_dirs:
                    return [
                        path for path, directory_id in self.ids.items() if directory_id in member.log_dirs
                    ]
        return None

    def cordon(self, names: Iterable[str]) -> None:
        """Apply a value of `cordoned.log.dirs`. Names that have left `log.dirs` are ignored."""
        named = (self.paths if name == ALL_DIRECTORIES else (self.named(name),) for name in names)
        cordoned = frozenset(path for paths in named for path in paths if path is not None)
        if cordoned != self.cordoned:
            self.cordoned = cordoned
            self._events.info("log_dir.cordons_changed", cordoned=",".join(sorted(cordoned)) or "-")

    def path_of(self, file: str) -> str | None:
        """The log directory that contains a file, or None."""
        within = (path for path in self.paths if f"{file}/".startswith(f"{path.rstrip('/')}/"))
        return max(within, key=len, default=None)

    def survives(self, error: BaseException) -> bool:
        """Take the directory of a failed operation offline. Returns False if the node must stop instead."""
        if not isinstance(error, StorageError) or isinstance(error, AmbiguousLogError):
            return False
        path = self.path_of(error.path)
        if path in self.offline:
            return True
        if path is None or not is_disk_failure(error):
            return False
        if not self.may_go_offline or path in self._vital or len(self.online) == 1:
            return False
        self._take_offline(path, str(error))
        return True

    def unless_survived(self, stop_node: Callable[[BaseException], None]) -> Callable[[BaseException], None]:
        """A handler of failures that passes on only those that the broker does not survive."""
        return lambda error: None if self.survives(error) else stop_node(error)

    def _take_offline(self, path: str, reason: str) -> None:
        self.offline[path] = reason
        self.online = tuple(other for other in self.online if other != path)
        self._events.error(
            "log_dir.offline",
            directory=path,
            reason=reason,
            advice=(
                "Repair or replace the disk, then restart the node. Its other directories remain in service."
            ),
        )
        self._on_offline(path)

    @contextmanager
    def tolerating(self) -> Iterator[None]:
        """Leave the block quietly after a StorageError that the broker survives."""
        try:
            yield
        except StorageError as error:
            if not self.survives(error):
                raise

    def insist(self, work: Callable[[], object]) -> None:
        """Do `work`, and again after each failure that the broker survives. Raises StorageError."""
        for _ in self.online[1:]:
            with self.tolerating():
                work()
                return
        work()
