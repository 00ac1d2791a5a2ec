"""Stores in each log directory the identity and the progress of the cluster's metadata.

`cluster.properties` has the id of the metadata log. Controllers that start with empty disks create another
log, which lacks this broker's topics.

`metadata-checkpoint` has upper bounds of all producer ids and of all leader epochs. Controllers restored from
an older copy would otherwise reuse ids and epochs. The file changes with each election, also when a broker
gives up its leaderships because a disk hangs. So it is written like a small append: its numbers have a fixed
width, and are overwritten in the page cache, by the directory's thread if that writes the appends.
"""

import contextlib
from collections.abc import Callable, Sequence
from functools import partial
from uuid import UUID

from kraft.process.events import Events
from logstore.checkpoints import CorruptCheckpointError, decode_entries, encode_entries
from logstore.disk.storage import Storage, StorageError, StorageFullError
from logstore.identity_files import keep_copy, read_identity_text, write_identity
from metadata.image import NO_METADATA_ID, MetadataImage, TopicsImage
from metadata.levels import Level, allows

CLUSTER_PROPERTIES = "cluster.properties"
METADATA_CHECKPOINT = "metadata-checkpoint"
_METADATA_ID = "metadata.id="


class ClusterMemory:
    """The stored metadata id and bounds. All methods raise StorageError.

    `metadata_id` is None for a broker that never followed a cluster.
    """

    def __init__(self, storage: Storage, paths: Sequence[str], *, holds_logs: bool) -> None:
        """Read the files. `holds_logs` says whether any log exists.

        Logs without `cluster.properties` and its copy come from a release without metadata ids.
        """
        self._storage = storage
        self._paths = tuple(paths)
        self._without_id: list[str] = []
        self._has_copies = False
        self._topics: TopicsImage | None = None
        self._stored: dict[str, str] = {}
        """The text that this process has last written to each directory's checkpoint."""
        self._queued: set[str] = set()
        """The directories whose thread has yet to look at `_stored`."""
        self.write_in_thread: Callable[[str, Callable[[], None]], None] | None = None
        """Runs work before the next small appends of a log directory. None while the loop writes those."""
        self._events = Events("metadata")
        self.metadata_id: UUID | None = NO_METADATA_ID if holds_logs else None
        self.next_producer_id = 0
        self.leader_epochs_end = 0
        for path in self._paths:
            self._read(path)

    def _read(self, path: str) -> None:
        file = f"{path}/{CLUSTER_PROPERTIES}"
        text = read_identity_text(self._storage, file, _parse)
        if text is not None and text.startswith(_METADATA_ID):
            try:
                self.metadata_id = _parse(text)
            except ValueError:
                found = text.removeprefix(_METADATA_ID).strip()[:50]
                raise StorageError(file, f"{found!r} is not a valid metadata id") from None
        else:
            self._without_id.append(path)
        # The checkpoint is written without a sync, so a power loss may corrupt it.
        try:
            text = self._storage.read_text(f"{path}/{METADATA_CHECKPOINT}") or ""
            (numbers,) = decode_entries(text, 2)
            next_producer_id, leader_epochs_end = map(int, numbers)
        except CorruptCheckpointError, ValueError:
            return
        self.next_producer_id = max(self.next_producer_id, next_producer_id)
        self.leader_epochs_end = max(self.leader_epochs_end, leader_epochs_end)

    def drop(self, path: str) -> None:
        """Write no more to a log directory that has gone offline."""
        self._paths = tuple(other for other in self._paths if other != path)
        self._without_id = [other for other in self._without_id if other != path]
        self._topics = None  # a write that was interrupted is repeated

    def accepts(self, image: MetadataImage) -> bool:
        """Whether `image` is the metadata of the cluster that the logs belong to."""
        return self.metadata_id in (None, image.metadata_id)

    def record(self, image: MetadataImage) -> None:
        """Store the id and bounds of `image`. Call before applying the image to the logs."""
        if self.metadata_id is None:
            self.metadata_id = image.metadata_id
        for path in self._without_id:
            text = f"{_METADATA_ID}{self.metadata_id}\n"
            write_identity(self._storage, f"{path}/{CLUSTER_PROPERTIES}", text)
        self._without_id.clear()
        if not self._has_copies and allows(image, Level.RESTORABLE_TABLES):
            self._keep_copies()
        if image.topics is self._topics and image.next_producer_id <= self.next_producer_id:
            return
        if 0 < self.leader_epochs_end <= image.leader_epoch_floor and not image.is_floor_for_mirror:
            self._events.warning("metadata.restored", advice=_ADVICE)
        self._topics = image.topics
        self.next_producer_id = max(self.next_producer_id, image.next_producer_id)
        self.leader_epochs_end = image.leader_epochs_end
        text = encode_entries([(f"{self.next_producer_id:019d}", f"{self.leader_epochs_end:010d}")])
        for path in self._paths:
            try:
                self._store(path, text)
            except StorageFullError:  # the image may delete a topic
                self._topics = None  # the next image is stored in any case

    def _keep_copies(self) -> None:
        for file in (f"{path}/{CLUSTER_PROPERTIES}" for path in self._paths):
            with contextlib.suppress(StorageFullError):  # the next start tries again
                if keep_copy(self._storage, file, _parse):
                    self._events.warning("identity.repaired", file=file)
        self._has_copies = True

    def _store(self, path: str, text: str) -> None:
        """Write `metadata-checkpoint`. A disk writes so few bytes whole or not at all."""
        if self._stored.get(path) == text:
            return
        if path in self._stored and self.write_in_thread is not None:
            self._stored[path] = text
            if path not in self._queued:
                self._queued.add(path)
                self.write_in_thread(path, partial(self._write_queued, path))
        else:
            self._write(path, text, has_width=self._stored.pop(path, None) is not None)
            self._stored[path] = text

    def _write_queued(self, path: str) -> None:
        """Runs in a thread. It writes the newest text, so a hanging disk collects no backlog."""
        self._queued.discard(path)
        if path in self._paths and (text := self._stored.get(path)) is not None:
            with contextlib.suppress(StorageFullError):  # the next election tries again
                self._write(path, text, has_width=True)

    def _write(self, path: str, text: str, *, has_width: bool) -> None:
        name = f"{path}/{METADATA_CHECKPOINT}"
        if has_width and self._storage.exists(name):
            with contextlib.closing(self._storage.open(name)) as file:
                file.write_at(0, text.encode())
        else:
            self._storage.write_text_atomically(name, text, durable=False)


_ADVICE = (
    "the controllers were restored from a copy that is older than this broker's logs. Topics that they do "
    "not know are kept as *-stray. An out-of-sync replica may become leader, and its followers then truncate "
    "their logs. If there is a newer copy of the controllers, stop all nodes now and start with that copy. "
    "If the controllers were not restored, a leader epoch on a broker's disk is corrupt, and the replicas "
    "recover automatically"
)


def _parse(text: str) -> UUID:
    return UUID(text.removeprefix(_METADATA_ID).strip())
