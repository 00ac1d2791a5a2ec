"""Writes the offset checkpoints of a broker's log directories, and tracks their contents.

A checkpoint that is too low only costs time after a restart, so offsets are raised in the background. A
checkpoint that is too high would vouch for the wrong records, so offsets are lowered durably before the log's
next append.
"""

import contextlib
import threading
from collections.abc import Callable, Collection, Generator, Iterable, Mapping
from functools import partial
from itertools import chain
from typing import Final

from kafkawire.aliases import PartitionName
from kraft.process.events import Events
from kraft.server.broker.disks.directory_states import DirectoryStates
from kraft.server.broker.disks.log_names import parent_of
from logstore.changes import Change, ChangeKind, ChangeQueue, FileWork, Job, run_job
from logstore.checkpoints import (
    CLEANED_OFFSETS,
    HIGH_WATERMARKS,
    LOG_STARTS,
    OFFSETS_PER_STEP,
    RECOVERY_POINTS,
    encode_offsets,
    offsets_text,
    read_offsets,
)
from logstore.disk.files import write_whole
from logstore.disk.storage import DirectoryNames, Storage, StorageError, StorageFullError
from logstore.log import Log
from logstore.steps import LogSteps, in_thread, run
from replication.partition import LocalReplica

CHECKPOINTS: Final = (RECOVERY_POINTS, HIGH_WATERMARKS, LOG_STARTS, CLEANED_OFFSETS)

OffsetEntry = tuple[PartitionName, int | None]
"""A partition and its offset. None leaves the partition out of the file."""


class _SharedQueue(ChangeQueue):
    """The changes of one directory's checkpoints. Everybody who needs a change to end runs the whole queue.

    Those are the queues of truncated logs, the opening of logs, and the periodic checkpoints. So two threads
    may get the same job. A repeated sync does no harm. File work runs under a lock, and only once.
    """

    def __init__(self) -> None:
        super().__init__()
        self._lock = threading.Lock()

    def correct(self, change: Change) -> None:
        """Queue a change, without running it."""
        self.add(change, ChangeKind.BACKGROUND)

    def jobs(self) -> Change:
        """Run the changes that are queued now. Raises StorageError."""
        newest = self.busy()
        while newest is not None and not newest.is_over:
            for job in self.jobs_of_next():
                if isinstance(job, FileWork):
                    yield FileWork(partial(self._run_locked, job), self)
                else:
                    yield job

    def _run_locked(self, job: Job) -> None:
        with self._lock:
            run_job(job)


def _in_steps(change: Change) -> LogSteps[None]:
    for job in change:
        yield from in_thread(partial(run_job, job))


class OffsetCheckpoints:
    """The checkpoint files, each given by log directory `path` and `name`. All methods raise StorageError."""

    def __init__(self, storage: Storage, states: DirectoryStates, unopened: Collection[str]) -> None:
        self._storage = storage
        self._states = states
        self._unopened = unopened
        """The names of the logs that are not open yet. `LogDirectories` keeps the names current."""
        self._written = {
            (path, name): read_offsets(storage, path, name) or {}
            for path in states.online
            for name in CHECKPOINTS
        }
        """Contents of the files. During a replacement, the higher of the old and the new offsets."""
        self._replacing: set[tuple[str, str]] = set()
        """Files whose replacement has begun and not ended."""
        self._corrections = {path: _SharedQueue() for path in states.paths}
        """The unfinished changes of each directory's files. Only these changes rename a file into place."""
        self._log_changes = 0
        """Counts the log changes that invalidate offsets already collected."""
        self.at_start: dict[str, dict[PartitionName, int]] = {name: {} for name in CHECKPOINTS}
        """Offsets that the previous process left in all directories, by file name."""
        for (_, name), offsets in self._written.items():
            self.at_start[name].update(offsets)
        self._first_read = {
            path: {name: self._written[path, name] for name in CHECKPOINTS} for path in states.online
        }

    def left_for(self, path: str, key: PartitionName, *, are_current: bool) -> dict[str, int]:
        """The offsets that the previous process left for a log in `path`, by file name.

        An operator may have moved the log from another directory. That directory's offsets apply only if all
        files `are_current`: they may otherwise belong to an earlier log of this name.
        """
        is_own = not are_current or key in self._first_read[path][RECOVERY_POINTS]
        known = {}
        for name, offsets in (self._first_read[path] if is_own else self.at_start).items():
            if (offset := offsets.get(key)) is not None:
                known[name] = offset
        return known

    def offsets(self, path: str, name: str) -> Mapping[PartitionName, int]:
        """The offsets in a file."""
        return self._written[path, name]

    def has_saved_start(self, partition: LocalReplica, offset: int) -> bool:
        """Whether the log is known to start at `offset` or later after a power loss."""
        file = parent_of(partition.log.directory), LOG_STARTS
        saved = {} if file in self._replacing else self._written[file]
        return saved.get((partition.topic, partition.index), 0) >= offset

    def high_watermark_steps(self, partitions: Iterable[LocalReplica]) -> LogSteps[None]:
        """Checkpoint the high watermarks, without waiting for the disk."""
        return self._checkpoint(HIGH_WATERMARKS, partitions, lambda replica: replica.high_watermark)

    def write_recovery_points(self, partitions: Iterable[LocalReplica]) -> None:
        """Do all of `recovery_point_steps` at once."""
        run(self.recovery_point_steps(partitions))

    def recovery_point_steps(self, partitions: Iterable[LocalReplica]) -> LogSteps[None]:
        """Checkpoint the recovery points and the log start offsets."""
        yield from self._checkpoint(RECOVERY_POINTS, partitions, lambda replica: replica.log.recovery_point)
        yield from self._checkpoint(LOG_STARTS, partitions, lambda replica: replica.log.start_offset)

    def cleaned_offset_steps(self, partitions: Iterable[LocalReplica]) -> LogSteps[None]:
        """Checkpoint the offsets up to which logs are compacted."""
        return self._checkpoint(
            CLEANED_OFFSETS, partitions, lambda replica: replica.log.compaction.cleaned_to or None
        )

    def log_truncated(self, partition: LocalReplica) -> None:
        """Lower the checkpoints of a truncated log.

        Otherwise a restart would treat newly appended records as synced, compacted or deleted.
        """
        if not partition.log.size:
            Events("log").info("log.copied_anew", topic=partition.topic, partition=partition.index)
        log = partition.log
        for change in self._lowerings(parent_of(log.directory), (partition.topic, partition.index), log):
            log.changes.submit(change, ChangeKind.BARRIER)

    def _checkpoint(
        self, name: str, partitions: Iterable[LocalReplica], offset_of: Callable[[LocalReplica], int | None]
    ) -> LogSteps[None]:
        """Write the offsets of the open logs; logs that are not open yet keep theirs.

        `partitions` is iterated for each directory, because replicas come and go between steps.
        """
        for path in self._states.paths:
            if path in self._states.offline:
                continue
            written = self.offsets(path, name) if self._unopened else {}
            unopened = (entry for entry in written.items() if "{}-{}".format(*entry[0]) in self._unopened)
            here = (
                replica
                for replica in partitions
                if parent_of(replica.log.directory) == path or replica.log.is_moving
            )
            opened = (self._entry(path, name, replica, offset_of(replica)) for replica in here)
            with self._states.tolerating():
                yield from self.replace(path, name, chain(unopened, opened))

    def _entry(self, path: str, name: str, partition: LocalReplica, offset: int | None) -> OffsetEntry:
        """A log keeps its entry while a crash may undo its truncation, and in the target of its move."""
        key = (partition.topic, partition.index)
        log = partition.log
        may_be_undone = log.changes.busy(ChangeKind.BARRIER) is not None
        is_kept = may_be_undone or (log.is_moving and parent_of(log.directory) != path)
        return key, self._written[path, name].get(key) if is_kept else offset

    def replace(self, path: str, name: str, entries: Iterable[OffsetEntry]) -> LogSteps[None]:
        """Replace a file. A log that is opened or truncated meanwhile may defer this to the next call."""
        yield from self._correct(path)
        file = (path, name)
        old = self._written[path, name]
        changes = self._log_changes
        offsets: dict[PartitionName, int] = {}
        highest = dict(old)
        differs = file in self._replacing
        for count, (key, offset) in enumerate(entries, 1):
            if offset is not None:
                offsets[key] = offset
                if offset != (before := old.get(key)):
                    highest[key] = max(offset, before or 0)
                    differs = True
            if count % OFFSETS_PER_STEP == 0:
                yield None
        if not differs and len(offsets) == len(old):
            return
        text = yield from encode_offsets(name, offsets)
        if changes != self._log_changes:
            return
        with contextlib.suppress(StorageFullError):  # the next call tries again
            self._written[file] = highest
            yield from self._replace_durably(path, name, text.encode(), offsets)

    def _replace_durably(
        self, path: str, name: str, data: bytes, offsets: dict[PartitionName, int]
    ) -> LogSteps[None]:
        """Write and sync in a thread, unless a correction rewrites the file meanwhile."""
        staged = f"{path}/{name}.next"
        self._replacing.add((path, name))
        try:
            yield from in_thread(partial(write_whole, self._storage, staged, data, durable=True))
        except FileNotFoundError as error:
            raise StorageError(path, "the log directory is gone") from error
        self._corrections[path].correct(self._put_in_place(path, name, staged, offsets))
        yield from self._correct(path)

    def _put_in_place(self, path: str, name: str, staged: str, offsets: dict[PartitionName, int]) -> Change:
        if (path, name) not in self._replacing:
            return
        with contextlib.suppress(StorageFullError):  # the next call tries again
            rename = partial(self._storage.rename, staged, f"{path}/{name}")
            yield from self._corrections[path].in_thread(rename)
            yield DirectoryNames(self._storage, path)
            self._replacing.remove((path, name))
            self._written[path, name] = offsets

    def lowering_steps(self, path: str, key: PartitionName, log: Log) -> LogSteps[None]:
        """Lower every offset of a partition that is above the log's own."""
        for change in self._lowerings(path, key, log):
            yield from _in_steps(change)

    def _lowerings(self, path: str, key: PartitionName, log: Log) -> list[Change]:
        self._log_changes += 1
        return [
            self._set(path, name, key, offset)
            for name, offset in _offsets_of(log)
            if self._written[path, name].get(key, 0) > offset
        ]

    def entry_steps(self, path: str, key: PartitionName, log: Log) -> LogSteps[None]:
        """Store the offsets of a log that is new in `path`, in place of any earlier offsets."""
        self._log_changes += 1
        yield from self._correct(path)
        for name, offset in (*_offsets_of(log), (HIGH_WATERMARKS, 0)):
            if offset or key in self._written[path, name]:
                yield from _in_steps(self._set(path, name, key, offset))

    def forget(self, key: PartitionName, exists: Callable[[PartitionName], bool]) -> None:
        """If any file lists `key`, drop all deleted partitions, so one write covers a whole topic.

        `correction_steps` must follow.
        """
        self._log_changes += 1
        if any(key in offsets for (path, _), offsets in self._written.items() if path in self._states.online):
            for path in self._states.online:
                self._corrections[path].correct(self._drop_deleted(path, exists))

    def correction_steps(self) -> LogSteps[None]:
        """Finish the work of `forget`."""
        for path in self._states.paths:
            yield from self._correct(path)

    def _correct(self, path: str) -> LogSteps[None]:
        while self._corrections[path].busy() is not None and path not in self._states.offline:
            for job in self._corrections[path].jobs():
                yield from in_thread(partial(run_job, job))
                if path in self._states.offline:  # leave the files of a failed directory alone
                    return

    def _drop_deleted(self, path: str, exists: Callable[[PartitionName], bool]) -> Change:
        for name in CHECKPOINTS:
            offsets = self._written[path, name]
            kept = {key: offset for key, offset in offsets.items() if exists(key)}
            if len(kept) < len(offsets):
                yield from self._write(path, name, kept)

    def _set(self, path: str, name: str, key: PartitionName, offset: int) -> Change:
        def in_its_turn() -> Change:
            yield from self._write(path, name, {**self._written[path, name], key: offset})

        self._log_changes += 1
        self._corrections[path].correct(in_its_turn())
        yield from self._corrections[path].jobs()

    def _write(self, path: str, name: str, offsets: dict[PartitionName, int]) -> Change:
        self._replacing.discard((path, name))
        if path not in self._states.offline and not (yield from self._write_if_room(path, name, offsets)):
            yield DirectoryNames(self._storage, path)
            # Try again in the freed space: without log starts, a crash brings deleted records back.
            if name != LOG_STARTS or not (yield from self._write_if_room(path, name, offsets)):
                offsets = {}
        self._written[path, name] = offsets

    def _write_if_room(
        self, path: str, name: str, offsets: dict[PartitionName, int]
    ) -> Generator[Job, None, bool]:
        try:
            yield from self._corrections[path].replace_file(
                self._storage, path, name, offsets_text(name, offsets)
            )
        except StorageFullError:  # a missing file vouches for nothing
            self._storage.remove(f"{path}/{name}")
            return False
        return True


def _offsets_of(log: Log) -> tuple[tuple[str, int], ...]:
    return (
        (RECOVERY_POINTS, log.recovery_point),
        (LOG_STARTS, log.start_offset),
        (CLEANED_OFFSETS, log.compaction.cleaned_to),
    )
