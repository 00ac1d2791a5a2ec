"""Long work cut into short steps, which whoever drives it may spread over time.

A `LogSteps` generator yields None after each step, and an `Aside` where something has to be done before
it goes on that takes long and touches nothing that anybody else writes: a shell runs it in a thread. Between
two steps the world may change; the generator may be closed at any of them.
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


class Aside(Generic[T]):
    """A piece of work to call once, and then to ask for its `result`. `size` is how many bytes it moves to or
    from a disk. `is_short` says that it takes a moment, unless the disk does not answer."""

    __slots__ = ("_error", "_result", "_work", "is_short", "size")

    def __init__(self, work: Callable[[], T], size: int = 0, *, is_short: bool = False) -> None:
        self.size = size
        self.is_short = is_short
        self._work = work
        self._result: list[T] = []
        self._error: Exception | None = None

    def __call__(self) -> None:
        """Do it. Raises nothing that the world or the data did: that comes with the result."""
        try:
            self._result.append(self._work())
        except (KafkaError, StorageError, FileNotFoundError) as error:
            self._error = error

    @property
    def is_done(self) -> bool:
        """Whether it was called, and has ended."""
        return bool(self._result) or self._error is not None

    @property
    def result(self) -> T:
        """What came out. Raises StorageError, KafkaError, FileNotFoundError."""
        if self._error is not None:
            raise self._error
        return self._result[0]


LogStep = Aside[Any] | None
LogSteps = Generator[LogStep, None, T]


def run(steps: LogSteps[T]) -> T:
    """Do all of it at once."""
    while True:
        try:
            step = next(steps)
        except StopIteration as end:
            result: T = end.value
            return result
        if step is not None:
            step()


def in_thread(work: Callable[[], T], size: int = 0) -> LogSteps[T]:
    """One step that does `work` aside (see `Aside`), and returns its result."""
    aside = Aside(work, size)
    yield aside
    return aside.result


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
    """Do several works at once, and in one piece what each of them has done aside; returns their results.

    If this is closed, the works are closed too.
    """
    results: dict[int, T] = {}
    under_way = dict(enumerate(works))
    try:
        while under_way:
            asides: list[Aside[Any]] = []
            for number, steps in tuple(under_way.items()):
                try:
                    step = next(steps)
                except StopIteration as end:
                    results[number] = end.value
                    del under_way[number]
                else:
                    if step is not None:
                        asides.append(step)
            if under_way:
                yield _as_one(asides) if asides else None
    finally:
        for steps in under_way.values():
            steps.close()
    return [results[number] for number in range(len(works))]


def _as_one(asides: Sequence[Aside[Any]]) -> Aside[None]:
    def work() -> None:
        for aside in asides:
            aside()

    return Aside(work, sum(aside.size for aside in asides), is_short=all(aside.is_short for aside in asides))
