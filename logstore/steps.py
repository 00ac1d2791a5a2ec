"""The closed set of steps that work on a log may take (see `kafkawire.steps` for stepped work as such).

    step            before the work goes on, its runner ...
    --------------  ------------------------------------------------------------------------------
    None            may pause, and serve others
    `BlockingCall`  runs slow work in a thread, and waits for its end even when the node stops
    `BlockingRead`  runs a read of the disk in a thread, and may abandon that read
    `RemoteLoad`    waits for a request to the bucket, which needs no thread
    `Busy`          waits for a queued change of the log's files

The work of a thread touches no shared state. The log may change between two steps, and the generator may be
closed at any step. A node takes these steps with `run_steps` (`kraft/server/stepping/runner.py`). Recovery
and tests, which may wait for the disk, use `run`.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Generator, Sequence
from typing import Any

from kafkawire.errors import KafkaError
from kafkawire.steps import Done, advance, run_to_end, take_while
from logstore.busy import Busy
from logstore.disk.storage import StorageError
from logstore.invariants import violated


class ThreadWork[T]:
    """Work for a thread to call once, before reading `result`.

    `size` is its disk traffic in bytes. `is_short` means that the work is quick on a healthy disk.
    """

    __slots__ = ("_error", "_result", "_work", "is_done", "is_short", "size")

    def __init__(self, work: Callable[[], T], size: int = 0, *, is_short: bool = False) -> None:
        self.size = size
        self.is_short = is_short
        self._work = work
        self._result: list[T] = []
        self._error: list[Exception] = []
        self.is_done = False
        """Whether the work has ended."""

    def __call__(self) -> None:
        """Run the work. Disk and data errors are raised by `result`."""
        try:
            self._result.append(self._work())
        except (KafkaError, StorageError, FileNotFoundError) as error:
            self._error.append(error)
        self.is_done = True

    @property
    def result(self) -> T:
        """The work's result. Raises StorageError, KafkaError, FileNotFoundError."""
        if self._error:
            # The error is raised once. A kept error would form a cycle, and keep the work's buffers.
            raise self._error.pop()
        return self._result[0]


class BlockingCall[T](ThreadWork[T]):
    """Work that changes files, or that uses a file or buffer which its caller frees afterwards."""

    __slots__ = ()


class BlockingRead[T](ThreadWork[T]):
    """Work that only reads, and keeps its file open itself. A shell that stops need not wait for the work."""

    __slots__ = ()


class RemoteLoad(ABC):
    """A request to the bucket. Its result arrives in the cache of remote reads, where the reader finds it."""

    is_done = False
    """Whether the request has ended, with or without success."""

    @abstractmethod
    def request(self) -> None:
        """Begin the request without waiting for it."""

    @abstractmethod
    def join(self, waiter: Callable[[], None]) -> None:
        """Begin the request unless it is under way, and have `waiter` called at its end."""

    @abstractmethod
    def leave(self, waiter: Callable[[], None]) -> None:
        """Undo `join`. The request goes on, and may take minutes."""


LogStep = BlockingCall[Any] | BlockingRead[Any] | RemoteLoad | Busy | None
type LogSteps[T] = Generator[LogStep, None, T]


def run[T](steps: LogSteps[T]) -> T:
    """Take all steps at once, in this thread."""
    return run_to_end(steps, _take_here)


def _take_here(step: LogStep) -> None:
    if isinstance(step, RemoteLoad):
        violated("no thread waits for the bucket")
    elif isinstance(step, Busy):
        violated("no thread waits for the changes that a shell runs")
    elif step is not None:
        step()


def in_thread[T](work: Callable[[], T], size: int = 0) -> LogSteps[T]:
    """One step that runs `work` in a thread (see `BlockingCall`), and returns its result."""
    call = BlockingCall(work, size)
    yield call
    return call.result


def guarded[T](steps: LogSteps[T], check: Callable[[], object]) -> LogSteps[T]:
    """Call `check` before each step. If it raises, the steps are closed."""

    def passes() -> bool:
        check()
        return True

    done = yield from take_while(steps, passes)
    assert done is not None, "only an exception ends the steps early"
    return done.result


def together[T](works: Sequence[LogSteps[T]]) -> LogSteps[list[T]]:
    """Run several generators in lockstep, with one step for all their work in threads; return their results.

    Closing this generator closes all of them.
    """
    results: dict[int, T] = {}
    under_way = dict(enumerate(works))
    try:
        while under_way:
            calls: list[ThreadWork[Any]] = []
            for number, steps in tuple(under_way.items()):
                step = advance(steps)
                if isinstance(step, Done):
                    results[number] = step.result
                    del under_way[number]
                elif isinstance(step, ThreadWork):
                    calls.append(step)
                elif step is not None:
                    yield step
            if under_way:
                yield _as_one(calls) if calls else None
    finally:
        for steps in under_way.values():
            steps.close()
    return [results[number] for number in range(len(works))]


def _as_one(calls: Sequence[ThreadWork[Any]]) -> BlockingCall[None]:
    def work() -> None:
        for call in calls:
            call()

    return BlockingCall(work, sum(call.size for call in calls), is_short=all(call.is_short for call in calls))
