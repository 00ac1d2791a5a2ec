"""Queues the changes of a log's files, so that a thread does their waiting for the disk.

A `Change` is a generator. Its own code runs on the thread that owns the log, and may read and change the
log's state. The generator yields a `Job` for each piece of slow work. A job runs in another thread, and
touches only files. Changes run one after the other, so a crash leaves the same files as if nothing had
paused.

Each change is written once. Only its runner differs:

- A broker *serves* its logs: `ChangeRunner` hands the jobs to threads, and operations answer `Busy`
  meanwhile.
- Recovery, the quorum, a restore and tests own a thread that may wait. There the queue is drained as soon as
  a change is added, and so no operation ever answers `Busy`.

This module has no lock, because each queue of a log has exactly one runner. docs/design/log.md has the whole
design, with the order of writes and syncs for each change.
"""

from collections.abc import Callable, Generator, Iterator, Sequence
from enum import IntEnum
from functools import partial
from typing import Any, NamedTuple

from logstore.busy import Busy
from logstore.disk.files import write_whole
from logstore.disk.storage import DirectoryNames, Storage, StorageError, Syncable
from logstore.invariants import violated
from logstore.segments.segment_files import FileSync
from logstore.steps import BlockingCall


class FileWork[T](BlockingCall[T]):
    """Creates, writes, renames or removes files. A busy disk can hold each of those calls for seconds."""

    __slots__ = ("_queue", "is_small_append")

    def __init__(self, work: Callable[[], T], queue: ChangeQueue, is_small_append: bool = False) -> None:
        super().__init__(work)
        self.is_small_append = is_small_append
        """Whether the work is one short write to an open file. Such jobs of many logs may share a thread."""
        self._queue = queue

    def __call__(self) -> None:
        """Do the work once. After a log's deletion, another log may own the paths, so nothing is done."""
        if not self.is_done and not self._queue.is_abandoned:
            super().__call__()


Job = FileWork[Any] | Syncable
Change = Iterator[Job]


def run_job(job: Job) -> None:
    """Do a job in this thread. A failed sync raises StorageError. The change gets the errors of file work."""
    if isinstance(job, FileWork):
        job()
    else:
        job.sync()


class ChangeKind(IntEnum):
    """The operations that must wait for a change. Each kind blocks more than the kind before."""

    BACKGROUND = 0
    """Blocks only truncations and replacements of segments. An example is the write of the manifest."""
    APPEND = 1
    """Also blocks appends and rolls. This is the write of batches behind the log end."""
    BARRIER = 2
    """Also blocks syncs, retention and checkpoints, since the files do not match the log's state yet."""


class _Queued(NamedTuple):
    change: Change
    kind: ChangeKind
    busy: Busy
    then: Callable[[], None] | None


class ChangeQueue:
    """The unfinished changes of some files, oldest first."""

    __slots__ = ("_failure", "_job", "_queued", "blocks_appends", "is_abandoned")

    def __init__(self) -> None:
        self._queued: tuple[_Queued, ...] = ()
        self._job: Job | None = None
        """The job that the oldest change waits for."""
        self._failure: StorageError | None = None
        self.blocks_appends = False
        """Whether any change is more than BACKGROUND. Each append reads this, so it is no property."""
        self.is_abandoned = False

    def add(self, change: Change, kind: ChangeKind, then: Callable[[], None] | None = None) -> Busy:
        """Queue a change. `then` is called after the change has left the queue, before any waiter."""
        busy = Busy()
        if self.is_abandoned:
            busy.end()
        else:
            self._queued += (_Queued(change, kind, busy, then),)
            self.blocks_appends |= kind >= ChangeKind.APPEND
        return busy

    def busy(self, at_least: ChangeKind = ChangeKind.BACKGROUND) -> Busy | None:
        """The wait for the newest change of at least this kind; None if there is no such change."""
        for queued in reversed(self._queued):
            if queued.kind >= at_least:
                return queued.busy
        return None

    @property
    def next_kind(self) -> ChangeKind | None:
        """The kind of the oldest change; None if the queue is empty."""
        return self._queued[0].kind if self._queued else None

    @property
    def newest(self) -> Change | None:
        """The change that was added last; None if the queue is empty."""
        return self._queued[-1].change if self._queued else None

    # For the runner.

    def jobs_of_next(self) -> Iterator[Job]:
        """Run the oldest change. Do each job before taking the next one. Raises StorageError."""
        if not self._queued:
            return
        oldest = self._queued[0]
        while not oldest.busy.is_over:
            if self._job is None:
                self._advance(oldest)
            job = self._job
            if job is not None:
                yield job
                if self._job is job:  # the runners of a shared queue may overtake each other
                    self._job = None

    def _advance(self, oldest: _Queued) -> None:
        if self._failure is not None:  # a generator that has raised would look finished
            raise self._failure
        try:
            job = next(oldest.change, None)
        except StorageError as error:
            self._failure = error
            raise
        if self.is_abandoned:  # the change itself has failed the log
            return
        self._job = job
        if job is None:
            self._queued = self._queued[1:]
            self.blocks_appends = self.busy(ChangeKind.APPEND) is not None
            try:
                if oldest.then is not None:
                    oldest.then()
            finally:
                oldest.busy.end()

    def abandon(self) -> None:
        """Drop all changes for good, and leave the files as a crash would. A running job still ends."""
        dropped = self._queued
        self._queued = ()
        self._job = None
        self.blocks_appends = False
        self.is_abandoned = True
        for queued in dropped:
            queued.busy.end()

    # Parts of changes.

    def in_thread[T](
        self, work: Callable[[], T], *, is_small_append: bool = False
    ) -> Generator[Job, None, T]:
        """Run `work` as a job, and return its result. Raises the errors of `work`."""
        job = FileWork(work, self, is_small_append)
        yield job
        try:
            return job.result
        except FileNotFoundError as error:
            raise StorageError(str(error.filename or error), "the directory is gone") from error

    def replace_file(self, storage: Storage, directory: str, name: str, text: str) -> Change:
        """Replace a small file atomically and durably. Raises StorageError."""
        staged = f"{directory}/{name}.tmp"
        yield from self.in_thread(partial(write_whole, storage, staged, text.encode(), durable=True))
        yield from self.in_thread(partial(storage.rename, staged, f"{directory}/{name}"))
        yield DirectoryNames(storage, directory)


class LogChanges(ChangeQueue):
    """The queue of one log. A StorageError that leaves a change fails the log, through `fail_log`."""

    __slots__ = ("_fail_log", "_is_draining", "_wake_runner", "is_disk_stuck")

    def __init__(self, fail_log: Callable[[str], None]) -> None:
        super().__init__()
        self._fail_log: Callable[[str], None] | None = fail_log
        self._wake_runner: Callable[[], None] | None = None
        self._is_draining = False
        self.is_disk_stuck = False
        """Whether the runner expects the newest change to take long, so that a brief wait is in vain."""

    @property
    def is_served(self) -> bool:
        """Whether a shell runs the changes, so that the log's owner must never wait for the disk."""
        return self._wake_runner is not None

    def serve(self, wake_runner: Callable[[], None]) -> None:
        """Leave all further changes to a shell. `wake_runner` is called for each new change."""
        self._wake_runner = wake_runner

    def submit(self, change: Change, kind: ChangeKind, then: Callable[[], None] | None = None) -> Busy | None:
        """Queue a change, and have it run. None if the change is already over. Raises StorageError."""
        busy = self.add(change, kind, then)
        if self._wake_runner is not None:
            self._wake_runner()
        elif not self._is_draining:  # a change may submit further changes
            self._drain()
        return None if busy.is_over else busy

    def _drain(self) -> None:
        self._is_draining = True
        try:
            while self._queued:
                for job in self.jobs_of_next():
                    run_job(job)
        except StorageError as error:
            if self._fail_log is not None:
                self._fail_log(str(error))
            raise
        finally:
            self._is_draining = False

    def require_none(self, at_least: ChangeKind, operation: str) -> None:
        """Check that the caller of `operation` has waited for all changes of at least this kind."""
        if self.busy(at_least) is not None:
            violated("an operation waits for the log's queued changes", operation=operation)

    def sync_soon(self, storage: Storage, paths: Sequence[str]) -> None:
        """See `SyncSoon`. Appends go on meanwhile. Raises StorageError."""
        self.submit((FileSync(storage, path) for path in paths), ChangeKind.BACKGROUND)

    def abandon(self) -> None:
        """See `ChangeQueue`. Also ends the reference cycles with the log and its runner."""
        self._fail_log = None
        self._wake_runner = None
        super().abandon()
