"""Long work as a generator of short steps, which a shell spreads over time.

`LogSteps` yields None after each step, or a `BlockingCall` for slow work that touches no shared state. The
shell runs a `BlockingCall` in a thread. The log may change between steps, and the generator may be closed at
any step.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Generator, Sequence
from typing import Any, Generic, TypeVar

from kafkawire.errors import KafkaError
from logstore.disk.storage import StorageError

T = TypeVar("T")

RECORDS_PER_STEP = 64
"""Records that one step decodes."""


class BlockingCall(Generic[T]):
    """Work to call once, before reading `result`.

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


class BlockingRead(BlockingCall[T]):
    """Work that only reads, and keeps its file open itself. A shell that stops need not wait for the work."""

    __slots__ = ()


LogStep = BlockingCall[Any] | None
LogSteps = Generator[LogStep, None, T]


def run(steps: LogSteps[T]) -> T:
    """Take all steps at once."""
    while True:
        try:
            step = next(steps)
        except StopIteration as end:
            result: T = end.value
            return result
        if step is not None:
            step()


def in_thread(work: Callable[[], T], size: int = 0) -> LogSteps[T]:
    """One step that runs `work` in a thread (see `BlockingCall`), and returns its result."""
    call = BlockingCall(work, size)
    yield call
    return call.result


def guarded(steps: LogSteps[T], check: Callable[[], object]) -> LogSteps[T]:
    """Call `check` before each step. If it raises, the steps are closed."""
    with contextlib.closing(steps):
        while True:
            check()
            try:
                step = next(steps)
            except StopIteration as end:
                result: T = end.value
                return result
            yield step


def together(works: Sequence[LogSteps[T]]) -> LogSteps[list[T]]:
    """Run several generators in lockstep, merging their `BlockingCall` work; return their results.

    Closing this generator closes all of them.
    """
    results: dict[int, T] = {}
    under_way = dict(enumerate(works))
    try:
        while under_way:
            calls: list[BlockingCall[Any]] = []
            for number, steps in tuple(under_way.items()):
                try:
                    step = next(steps)
                except StopIteration as end:
                    results[number] = end.value
                    del under_way[number]
                else:
                    if step is not None:
                        calls.append(step)
            if under_way:
                yield _as_one(calls) if calls else None
    finally:
        for steps in under_way.values():
            steps.close()
    return [results[number] for number in range(len(works))]


def _as_one(calls: Sequence[BlockingCall[Any]]) -> BlockingCall[None]:
    def work() -> None:
        for call in calls:
            call()

    return BlockingCall(work, sum(call.size for call in calls), is_short=all(call.is_short for call in calls))
