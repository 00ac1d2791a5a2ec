"""Keeps the directories of future logs, and swaps a finished future log for its replica's log.

A stop at any point of a swap leaves one complete log that the next start resumes:

1. The future log becomes a stray log, which returns only if its replica has no other log.
2. The old log is deleted.
3. The stray log gets the replica's name.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import Final
from uuid import UUID

from kafkawire.aliases import PartitionName, TopicIdPartition
from kraft.server.broker.disks.deleted_logs import DeletedLogs
from kraft.server.broker.disks.directory_states import DirectoryStates
from kraft.server.broker.disks.log_names import deleted_name, parent_of, stem_of
from kraft.server.broker.disks.offset_checkpoints import OffsetCheckpoints
from kraft.server.broker.disks.partition_metadata import has_topic_id, read_topic_ids, write_topic_id
from kraft.server.broker.disks.placement import Placement
from kraft.server.broker.disks.stray_logs import STRAY, move_directory
from logstore.checkpoints import LOG_STARTS, write_offsets
from logstore.disk.storage import Storage, StorageError, StorageFullError
from logstore.moving import LogCopy
from logstore.steps import LogSteps, in_thread
from replication.partition import LocalReplica

FUTURE: Final = "-future"
_NAME: Final = re.compile(r".*-([0-9]+)\.([0-9a-f]{32})" + FUTURE)


class NoRoomForSwapError(StorageFullError):
    """A directory had no room for a new name. The log and its future log are as before."""


class FutureLogs:
    """The future logs in a broker's log directories. All methods raise StorageError."""

    def __init__(
        self,
        storage: Storage,
        states: DirectoryStates,
        checkpoints: OffsetCheckpoints,
        placement: Placement,
        deleted: DeletedLogs,
        on_failed_swap: Callable[[PartitionName, str], None],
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
        found, self._found = self._found, []
        return found

    def create(self, replica: LocalReplica, target: str) -> str:
        """Create the directory of a replica's future log, unless it exists; returns its path."""
        future = f"{_stem(replica, target)}{FUTURE}"
        self._storage.make_directory(future)
        return future

    def copy_steps(self, replica: LocalReplica, copy: LogCopy) -> LogSteps[None]:
        """Give a future log its topic id, and copy one round. Also raises as `LogCopy.steps` does."""
        storage, future, topic_id = self._storage, copy.directory, UUID(bytes=replica.key[0])
        yield from in_thread(
            lambda: write_topic_id(storage, future, topic_id, read_topic_ids(storage, future))
        )
        yield from copy.steps()

    def discard(self, directory: str) -> None:
        """Delete a directory that holds no replica's log. Its files are removed in the background."""
        if parent_of(directory) in self._states.online and self._storage.exists(directory):
            renamed = deleted_name(self._storage, directory.removesuffix(FUTURE))
            try:
                move_directory(self._storage, directory, renamed)
            except StorageFullError:
                self._storage.remove_directory(directory)
            else:
                self._deleted.add(None, renamed)

    def enter(self, replica: LocalReplica, future: str) -> bool:
        """Let a replica go on in its future log, an exact and synced copy. False if the name is taken.

        A failed swap may leave two copies that count. The replica then goes offline, so that both stay equal.
        """
        log, key = replica.log, (replica.topic, replica.index)
        old, target = log.directory, parent_of(future)
        directory = f"{target}/{key[0]}-{key[1]}"
        if has_topic_id(self._storage, directory):
            return False
        self.discard(directory)  # left from an interrupted creation
        self._checkpoints.enter(target, key, log)
        self._prepare_swap(replica, future)
        try:
            remains = self._swap(replica, future)
        except NoRoomForSwapError:
            raise
        except StorageError as error:
            self._note_failed_swap(replica, parent_of(old), target)
            self._on_failed_swap(key, str(error))
            raise
        self._deleted.add(None, remains, log.config.file_delete_delay_ms)
        self._placement.remove(old)
        self._placement.add(target)
        return True

    def _prepare_swap(self, replica: LocalReplica, future: str) -> None:
        """Store the log start in the future log, as a stray log carries its checkpoints."""
        log = replica.log
        if log.start_offset != log.first_segment_offset:
            write_offsets(
                self._storage, future, LOG_STARTS, {(replica.topic, replica.index): log.start_offset}
            )
        else:
            self._storage.remove(f"{future}/{LOG_STARTS}")

    def _swap(self, replica: LocalReplica, future: str) -> str:
        """Let the replica's log go on in `future`; returns the new name of the old directory."""
        storage, log = self._storage, replica.log
        source, target = parent_of(log.directory), parent_of(future)
        stray, directory = f"{_stem(replica, target)}{STRAY}", f"{target}/{replica.topic}-{replica.index}"
        remains = deleted_name(storage, _stem(replica, source))
        try:
            self._rename(future, stray)
            self._rename(log.directory, remains)
        except StorageFullError as error:
            if storage.exists(remains):  # on overlayfs, some files have moved
                raise
            if not storage.exists(future):
                self._rename(stray, future)
            raise NoRoomForSwapError(error.path, error.reason) from error
        self._rename(stray, directory)
        storage.remove(f"{directory}/{LOG_STARTS}")
        log.relocate(directory, remains)
        return remains

    def _rename(self, old: str, new: str) -> None:
        move_directory(self._storage, old, new)
        self._storage.sync_directory(parent_of(new))

    def _note_failed_swap(self, replica: LocalReplica, source: str, target: str) -> None:
        """Remember where a failed swap between two log directories may have left the replica's log."""
        name, stem = f"{replica.topic}-{replica.index}", _stem(replica, target)
        self._leftovers[replica.topic, replica.index] = [
            (f"{source}/{name}", _stem(replica, source)),
            (f"{stem}{STRAY}", stem),
            (f"{target}/{name}", stem),
        ]

    def take_leftovers(self, key: PartitionName) -> Iterator[tuple[str, str]]:
        """The directories of `_note_failed_swap`, each with the stem of its name as a stray log."""
        while leftovers := self._leftovers.get(key):
            yield leftovers.pop()
        self._leftovers.pop(key, None)


def _stem(replica: LocalReplica, parent: str) -> str:
    return stem_of(parent, f"{replica.topic}-{replica.index}", UUID(bytes=replica.key[0]))
