"""Keeps the directories of future logs, and swaps a finished future log for its replica's log.

A stop at any point of a swap leaves a log with all acknowledged records, which the next start resumes:

1. The replica stops acknowledging records, and a last round is copied and synced. Appends go on.
2. The future log becomes a stray log, which returns only if its replica has no other log.
3. Without a pause: the stray log gets the newest records, the old log is deleted, and the stray log gets the
   replica's name. A power loss may keep only one of the two renames. If both logs remain, `MOVED_IN` decides.
4. Both log directories are synced, and the replica acknowledges records again.
"""

import re
from collections.abc import Callable, Iterator
from functools import partial
from typing import Final
from uuid import UUID

from kafkawire.aliases import PartitionName, TopicIdPartition
from kraft.server.broker.disks.deleted_logs import DeletedLogs
from kraft.server.broker.disks.directory_states import DirectoryStates
from kraft.server.broker.disks.found_logs import MOVED_IN
from kraft.server.broker.disks.log_names import deleted_name, parent_of, stem_of
from kraft.server.broker.disks.offset_checkpoints import OffsetCheckpoints
from kraft.server.broker.disks.partition_metadata import has_topic_id, read_topic_ids, write_topic_id
from kraft.server.broker.disks.placement import Placement
from kraft.server.broker.disks.stray_logs import STRAY, move_directory
from logstore.checkpoints import LOG_STARTS, write_offsets
from logstore.disk.storage import Storage, StorageError, StorageFullError
from logstore.moving import LogCopy, ShortSegmentError
from logstore.steps import LogSteps, in_thread
from replication.partition import LocalReplica

FUTURE: Final = "-future"
_NAME: Final = re.compile(r".*-([0-9]+)\.([0-9a-f]{32})" + FUTURE)
OBSTACLES: Final = (FileNotFoundError, ShortSegmentError, StorageFullError)
"""The errors that end a move, although no disk has failed."""


class FutureLogs:
    """The future logs in a broker's log directories. All methods raise StorageError."""

    def __init__(
        self,
        storage: Storage,
        states: DirectoryStates,
        checkpoints: OffsetCheckpoints,
        placement: Placement,
        deleted: DeletedLogs,
        on_failed_swap: Callable[[LocalReplica, str], None],
    ) -> None:
        self._storage = storage
        self._states = states
        self._checkpoints = checkpoints
        self._placement = placement
        self._deleted = deleted
        self._on_failed_swap = on_failed_swap
        self._found: list[tuple[TopicIdPartition, str]] = []
        self._leftovers: dict[PartitionName, list[tuple[str, str]]] = {}

    def found(self, directory: str) -> None:
        """Register a future log of the previous process."""
        if parts := _NAME.fullmatch(directory.rpartition("/")[2]):
            self._found.append(((bytes.fromhex(parts[2]), int(parts[1])), directory))

    def take_found(self) -> list[tuple[TopicIdPartition, str]]:
        """The future logs of the previous process, with their replicas' keys. Each is returned once."""
        found = self._found
        self._found = []
        return found

    def create(self, replica: LocalReplica, target: str) -> str:
        """Create the directory of a replica's future log, unless it exists; returns its path."""
        future = f"{_stem(replica, target)}{FUTURE}"
        self._storage.make_directory(future)
        return future

    def copy_steps(self, replica: LocalReplica, copy: LogCopy) -> LogSteps[None]:
        """Give a future log its topic id, and copy one round. Also raises as `LogCopy.steps` does."""
        storage = self._storage
        future = copy.directory
        topic_id = UUID(bytes=replica.key[0])
        yield from in_thread(
            lambda: write_topic_id(storage, future, topic_id, read_topic_ids(storage, future))
        )
        yield from copy.steps()

    def discard(self, directory: str) -> None:
        """Delete a directory that holds no replica's log. Its files are removed in the background."""
        if parent_of(directory) in self._states.online and self._storage.exists(directory):
            renamed = deleted_name(self._storage, directory.removesuffix(FUTURE).removesuffix(STRAY))
            try:
                move_directory(self._storage, directory, renamed)
            except StorageFullError:
                self._storage.remove_directory(directory)
            else:
                self._deleted.add(None, renamed)

    def has_other_log(self, replica: LocalReplica, target: str) -> bool:
        """Whether a log in `target` has the replica's name."""
        return has_topic_id(self._storage, _directory(replica, target))

    def preparation_steps(self, replica: LocalReplica, future: str) -> LogSteps[None]:
        """Store what a start needs to resume the future log. Also raises FileNotFoundError."""
        storage = self._storage
        log = replica.log
        key = (replica.topic, replica.index)
        self.discard(_directory(replica, parent_of(future)))  # left from an interrupted creation
        storage.open(f"{future}/{MOVED_IN}", create=True).close()
        if log.start_offset != log.first_segment_offset:  # a stray log carries its checkpoints
            yield from in_thread(partial(write_offsets, storage, future, LOG_STARTS, {key: log.start_offset}))
        else:
            storage.remove(f"{future}/{LOG_STARTS}")
        yield from self._checkpoints.entry_steps(parent_of(future), key, log)

    def swap_steps(
        self, replica: LocalReplica, copy: LogCopy, may_swap: Callable[[], bool]
    ) -> LogSteps[None]:
        """Do steps 2 to 4, or undo step 2 unless `may_swap`. All steps must be taken.

        A failed swap may leave two copies that count. The replica then goes offline, so that both have all
        acknowledged records. Also raises as `LogCopy.steps` does, with the log in its old directory.
        """
        future = copy.directory
        source = parent_of(replica.log.directory)
        try:
            obstacle = yield from self._swap(replica, copy, may_swap)
            if parent_of(replica.log.directory) == source:
                yield from self._withdraw(copy, future)
        except StorageError as error:
            copy.directory = future  # the stray log may be the only log, and must not be discarded
            self._note_failed_swap(replica, source, parent_of(future))
            self._on_failed_swap(replica, str(error))
            raise
        if obstacle is not None:
            raise obstacle

    def _swap(
        self, replica: LocalReplica, copy: LogCopy, may_swap: Callable[[], bool]
    ) -> LogSteps[Exception | None]:
        """Returns the error that has prevented the swap without a disk's failure."""
        storage = self._storage
        log = replica.log
        old = log.directory
        target = parent_of(copy.directory)
        stray = f"{_stem(replica, target)}{STRAY}"
        remains = ""
        try:
            move_directory(storage, copy.directory, stray)
            copy.directory = stray
            yield from in_thread(partial(storage.sync_directory, target))
            if not may_swap():
                return None
            copy.catch_up()
            move_directory(storage, old, remains := deleted_name(storage, _stem(replica, parent_of(old))))
        except OBSTACLES as obstacle:
            if remains and storage.exists(remains):  # on overlayfs, some files have moved
                raise
            return obstacle
        directory = _directory(replica, target)
        move_directory(storage, stray, directory)
        storage.remove(f"{directory}/{LOG_STARTS}")
        log.relocate(directory, remains)
        self._placement.remove(old)
        self._placement.add(target)
        yield from in_thread(partial(self._confirm, parent_of(old), directory))
        if parent_of(old) in self._states.online:
            self._deleted.add(None, remains, log.config.file_delete_delay_ms)
        return None

    def _confirm(self, source: str, directory: str) -> None:
        """Step 4. Runs in a thread."""
        self._storage.sync_directory(parent_of(directory))
        self._storage.sync_directory(source)
        self._storage.remove(f"{directory}/{MOVED_IN}")

    def _withdraw(self, copy: LogCopy, future: str) -> LogSteps[None]:
        """Undo step 2, unless the stray log was discarded meanwhile."""
        target = parent_of(future)
        if target in self._states.offline:
            raise StorageError(target, self._states.offline[target])
        if copy.directory != future and self._storage.exists(copy.directory):
            move_directory(self._storage, copy.directory, future)
            copy.directory = future
        yield from in_thread(partial(self._storage.sync_directory, target))

    def _note_failed_swap(self, replica: LocalReplica, source: str, target: str) -> None:
        """Remember where a failed swap between two log directories may have left the replica's log."""
        stem = _stem(replica, target)
        self._leftovers[replica.topic, replica.index] = [
            (_directory(replica, source), _stem(replica, source)),
            (f"{stem}{STRAY}", stem),
            (_directory(replica, target), stem),
        ]

    def take_leftovers(self, key: PartitionName) -> Iterator[tuple[str, str]]:
        """The directories of `_note_failed_swap`, each with the stem of its name as a stray log."""
        while leftovers := self._leftovers.get(key):
            yield leftovers.pop()
        self._leftovers.pop(key, None)


def _directory(replica: LocalReplica, parent: str) -> str:
    return f"{parent}/{replica.topic}-{replica.index}"


def _stem(replica: LocalReplica, parent: str) -> str:
    return stem_of(parent, f"{replica.topic}-{replica.index}", UUID(bytes=replica.key[0]))
