"""Lets a thread do the waiting in a change of files: the syncs, and the work on the files' names.

A `SyncedChange` is a generator that yields each sync or `FileWork` after which it may go on. Changes run one
after the other, so a crash leaves the same files as if nothing had paused in between.

A sync may be done twice, and a second caller of a `FileWork` waits for the first. So whoever cannot leave the
changes to a thread finishes them at once, even while a thread is at work.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import Any, TypeVar

from logstore.disk.files import write_whole
from logstore.disk.storage import DirectoryNames, Storage, StorageError, Syncable
from logstore.segments.segment_files import FileSync
from logstore.steps import BlockingCall, LogSteps, in_thread

T = TypeVar("T")

SyncedChange = Iterator[Syncable]
_NO_LOCK = nullcontext()


class FileWork(BlockingCall[T]):
    """Creates, writes, renames or removes files. A busy disk can hold each of those calls for seconds."""

    __slots__ = ("is_running", "lock")

    def __init__(self, work: Callable[[], T], lock: AbstractContextManager[object]) -> None:
        super().__init__(work)
        self.lock = lock
        self.is_running = False

    def sync(self) -> None:
        """Do the work, unless it `is_done`. The change gets the errors."""
        with self.lock:
            self.is_running = True
            try:
                if not self.is_done:
                    self()
            finally:
                self.is_running = False


def sync_here(change: SyncedChange) -> None:
    """Make a change, and wait for its syncs in this thread. Raises StorageError."""
    for file in change:
        file.sync()


def sync_in_steps(change: SyncedChange) -> LogSteps[None]:
    """Make a change, with a step in a thread for each sync. Raises StorageError."""
    for file in change:
        yield from in_thread(file.sync)


class ChangeQueue:
    """The unfinished changes of some files, oldest first."""

    __slots__ = ("_due", "_failure", "changes", "lock")

    def __init__(self, lock: AbstractContextManager[object] = _NO_LOCK) -> None:
        self.lock = lock
        """Held during a `FileWork`. A shell with threads sets a real lock."""
        self.changes: tuple[SyncedChange, ...] = ()
        self._due: Syncable | None = None
        self._failure: StorageError | None = None

    def add(self, change: SyncedChange) -> None:
        """Queue a change, which begins in its turn."""
        self.changes += (change,)

    def in_thread(self, work: Callable[[], T]) -> Generator[Syncable, None, T]:
        """The part of a change that runs `work` as a `FileWork`. Raises StorageError."""
        call = FileWork(work, self.lock)
        yield call
        try:
            return call.result
        except FileNotFoundError as error:
            raise StorageError(str(error.filename or error), "the directory is gone") from error

    def replace_file(self, storage: Storage, directory: str, name: str, text: str) -> SyncedChange:
        """The part of a change that is a durable `Storage.write_text_atomically`."""
        staged = f"{directory}/{name}.tmp"
        yield from self.in_thread(partial(write_whole, storage, staged, text.encode(), durable=True))
        yield from self.in_thread(partial(storage.rename, staged, f"{directory}/{name}"))
        yield DirectoryNames(storage, directory)

    def syncs(self) -> SyncedChange:
        """Finish the present changes. Several callers may do so at a time. Raises StorageError."""
        for change in self.changes:
            while change in self.changes:
                if self._due is None:
                    self._advance(change)
                if (due := self._due) is not None:
                    yield due
                    if self._due is due:
                        self._due = None

    def _advance(self, change: SyncedChange) -> None:
        if self._failure is not None:  # a failed generator would pass for finished
            raise self._failure
        try:
            self._due = next(change, None)
        except StorageError as error:
            self._failure = error
            raise
        if self._due is None:
            self.changes = self.changes[1:]

    def abandon(self) -> None:
        """Leave the files as a crash would."""
        self.changes, self._due = (), None


class OwedSyncs(ChangeQueue):
    """The unfinished changes of a log. Without `observers`, each change is made at once."""

    __slots__ = ("_barrier", "abandoned", "observers")

    def __init__(self) -> None:
        super().__init__()
        self.observers: tuple[Callable[[], None], ...] = ()
        """Called for each new change. An observer sees to it that `syncs` are done."""
        self.abandoned: FileWork[Any] | None = None
        """A thread's work at `abandon`. No other log may get the directory's name before its end."""
        self._barrier: SyncedChange | None = None

    @property
    def bars_appends(self) -> bool:
        """Whether a change must be durable before the log's segments or epochs change again."""
        return self._barrier in self.changes

    def owe(self, change: SyncedChange, *, bars_appends: bool = True) -> None:
        """Have a change made. Raises StorageError."""
        if not self.observers:
            sync_here(change)
            return
        self.add(change)
        if bars_appends:
            self._barrier = change
        for observer in self.observers:
            observer()

    def sync_soon(self, storage: Storage, paths: Sequence[str]) -> None:
        """See `SyncSoon`. Appends go on meanwhile. Raises StorageError."""
        self.owe((FileSync(storage, path) for path in paths), bars_appends=False)

    def abandon(self) -> None:
        """See `ChangeQueue`. Also ends the reference cycles through the observers."""
        # A change may wait for the work of another queue, which needs that work's result.
        if isinstance(work := self._due, FileWork) and work.lock is self.lock:
            work.is_done = True
            self.abandoned = work if work.is_running else None
        super().abandon()
        self.observers, self._barrier = (), None
