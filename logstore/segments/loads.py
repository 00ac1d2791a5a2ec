"""Runs reads of a log that must not wait for the disk. A read that would wait returns a load instead.

1. `Loads.attempt` runs a read. The read ends at the first name, index or bytes that are not at hand.
2. The attempt returns a `Load` in place of the result: a `DiskLoad`, or a `RemoteLoad` for the bucket.
3. The shell runs a `DiskLoad` in a thread, and calls `DiskLoad.finish`. For a `RemoteLoad` it only waits.
4. The reader attempts again from the start, since the log and its replica's role may have changed.

A load changes nothing in the log. Its result waits among the finished loads until the shell discards the
result. Under memory pressure, the loaded bytes may be evicted before each next attempt. After MAX_REPEATS
equal loads, the attempt therefore waits for the disk, so every read makes progress. Outside an attempt every
read waits for the disk, as in a recovery. But no read ever blocks its thread for the bucket.
"""

from collections.abc import Callable, Hashable, Sequence
from typing import Any, Final

from kafkawire.errors import ErrorCode, KafkaError
from logstore.disk.page_cache import CachedFile, PageCache
from logstore.steps import BlockingRead, LogSteps, RemoteLoad

MAX_REPEATS: Final = 4
MAX_LOADS: Final = 64
"""Limits of the equal loads, and of all loads, for one read."""
MAX_READS: Final = 256
"""Limit of a log's unfinished reads whose loads are counted."""


class DiskLoad(BlockingRead[Any]):
    """The work of a thread that brings a file's name, index or bytes into memory, so that a read can go on.

    Loads with an equal `subject` do the same work. `path` is the file's path.
    """

    def __init__(self, loads: Loads, path: str, subject: Hashable, work: Callable[[], object]) -> None:
        super().__init__(work)
        self._loads = loads
        self.path = path
        self.subject = subject
        self.reads = {} if loads.read is None else {loads.read: None}
        """The names of the reads that need this load."""
        self.waiters: dict[Callable[[], None], None] = {}
        self.kept_bytes = 0
        """The memory that the result takes."""

    def join(self, waiter: Callable[[], None]) -> bool:
        """Have `waiter` called after this load or an equal one. Returns whether this load must be run."""
        running = self._loads.running.setdefault(self.subject, self)
        is_new = not running.waiters
        running.waiters[waiter] = None
        running.reads |= self.reads
        return is_new

    def notify_observers(self) -> list[Callable[[], None]]:
        """Tell the log's observers that this load begins. Returns the calls for its end."""
        return [observer(self) for observer in self._loads.observers]

    def finish(self) -> None:
        """Offer the result to the next attempts, and call the waiters."""
        self._loads.add_finished(self)
        waiters = self.waiters
        self.waiters = {}
        for waiter in waiters:
            waiter()

    def discard(self) -> None:
        """Withdraw and free the result."""
        if self._loads.finished.get(self.subject) is self:
            del self._loads.finished[self.subject]
        self._result.clear()
        self._error.clear()

    @property
    def outcome(self) -> Any:
        """The result, or None after an error."""
        return self._result[0] if self._result else None


Load = DiskLoad | RemoteLoad
"""The answer of a read whose records are not in memory."""


class RemoteReadError(KafkaError):
    """Records in the bucket cannot be read now. The records are not lost, and no disk is at fault."""


def catalog_not_loaded() -> RemoteReadError:
    """Kafka's error for remote records while their metadata load."""
    return RemoteReadError(ErrorCode.REPLICA_NOT_AVAILABLE, "the bucket's catalog is not loaded")


LoadObserver = Callable[[DiskLoad], Callable[[], None]]
"""Takes a load that begins, and returns the call for its end."""


class WouldWait(Exception):  # noqa: N818 - nothing is wrong
    """Ends an attempt. The exception never leaves `Loads.attempt`."""

    def __init__(self, load: Load) -> None:
        self.load = load


class Loads:
    """The loads of one log, by subject. `read` names the read of the present attempt, if there is one."""

    __slots__ = ("_cached", "_loaded", "finished", "observers", "read", "running")

    def __init__(self) -> None:
        self.observers: Sequence[LoadObserver] = ()
        self.read: Hashable | None = None
        self._cached: tuple[object, int, int] | None = None
        """A file, and the start and end of a range that the present attempt has found in the page cache."""
        self.running: dict[Hashable, DiskLoad] = {}
        self.finished: dict[Hashable, DiskLoad] = {}
        self._loaded: dict[Hashable, list[Hashable]] = {}
        """The subjects that were loaded for each unfinished read."""

    def attempt[T](self, name: Hashable, read: Callable[[], T]) -> T | Load:
        """Call `read`, which must change nothing before its last access to a file. Raises as `read` does.

        `name` is the same in all attempts of one read.
        """
        loaded = self._loaded.get(name)
        must_wait = loaded and (len(loaded) >= MAX_LOADS or loaded.count(loaded[-1]) >= MAX_REPEATS)
        outer = self.read
        self.read = None if must_wait else name
        try:
            return read()
        except WouldWait as wait:
            loaded = None  # the read is unfinished, so its loads still count
            return wait.load
        finally:
            self.read = outer
            self._cached = None
            if loaded:
                self._loaded.pop(name, None)

    def in_steps[T](self, read: Callable[[], T]) -> LogSteps[T]:
        """Attempt `read` until it has a result, with a step for each load."""
        name = object()
        finished: list[DiskLoad] = []
        try:
            while isinstance(result := self.attempt(name, read), Load):
                yield result
                if isinstance(result, DiskLoad):
                    result.finish()
                    finished.append(result)
            return result
        finally:
            self._loaded.pop(name, None)
            for load in finished:
                load.discard()

    def waiting[T](self, read: Callable[[], T]) -> T:
        """Call `read`, and let it wait for the disk even within an attempt."""
        outer = self.read
        self.read = None
        try:
            return read()
        finally:
            self.read = outer

    def is_cached(self, cache: PageCache, file: CachedFile, position: int, size: int) -> bool:
        """Ask the page cache. One probe serves the whole attempt."""
        known = self._cached
        end = position + size
        if known is not None and known[0] is file and known[1] <= position and end <= known[2]:
            return True
        is_cached = cache.has(file, position, size)
        if is_cached and self.read is not None:
            self._cached = file, position, end
        return is_cached

    def was_loaded(self, subject: Hashable) -> bool:
        """Whether the present read has had this load before."""
        return subject in self._loaded.get(self.read, ())

    def add_finished(self, load: DiskLoad) -> None:
        """See `DiskLoad.finish`."""
        if self.running.get(load.subject) is load:
            del self.running[load.subject]
        self.finished[load.subject] = load
        for name in load.reads:
            self._loaded.setdefault(name, []).append(load.subject)
        while len(self._loaded) > MAX_READS:
            del self._loaded[next(iter(self._loaded))]


StartLoad = Callable[[Load, Callable[[], None]], None]
"""A function of the shell that runs and finishes a load, and then calls back."""


def load_at_once(load: Load, waiter: Callable[[], None]) -> None:
    """Run a load in this thread, for an owner without an event loop."""
    if isinstance(load, RemoteLoad):
        load.join(waiter)
        return
    load()
    load.finish()
    load.discard()
    waiter()
