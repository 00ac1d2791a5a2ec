"""Finds out whether the application has finished the last record of a loop. If in doubt, it has not.

A `for` statement directly over a reader shows its ending: `break`, or an exception. A wrapper, such as
`enumerate(records)`, hides it. Its last records stay unfinished until the application commits, or asks the
same iterator for more. A new loop gets them again, since a program that retries after an error begins a new
loop. But a wrapper that is used up, as `islice` is, was not left by an error. It counts like a `poll`.
"""

import sys
from collections.abc import Callable
from inspect import CO_ASYNC_GENERATOR, CO_GENERATOR
from types import FrameType
from typing import Any, Final, Protocol, cast

from kraft.sdk.reading.holders import (
    FailedLoop,
    RecordHolder,
    cancellations_of,
    current_holder,
    failure_of,
    is_running,
)
from kraft.sdk.reading.jobs import JobProgress
from kraft.sdk.reading.unwinding import WatchedLoop, begins_loop, caller_state

_UNSEEN_ENDING: Final = (
    "a loop over a wrapper, such as enumerate(), has ended early, perhaps by an exception. "
    "To finish its last record, call commit()"
)


class TracedStep(Protocol):
    """The step of a loop, which keeps a span open in the loop's body."""

    def __call__(self) -> object: ...

    def end(self, error: str | None = None) -> None: ...


type LoopTracer = Callable[[Callable[[], object]], TracedStep]


class LoopEndings:
    """The endings of the loops over one reader or processor.

    `hand_of` gives a holder's unfinished records, as an object that is replaced with each new record.
    `confirm` confirms the handled records of a `job`. `on_taking` runs in the code that takes records.
    """

    def __init__(
        self,
        hand_of: Callable[[RecordHolder], object],
        on_failure: Callable[[FailedLoop], None],
        job: JobProgress | None = None,
        confirm: Callable[[], None] = lambda: None,
        on_taking: Callable[[], None] = lambda: None,
    ) -> None:
        self._on_taking = on_taking
        self.on_failure = on_failure
        self.confirm = confirm
        self._hand_of = hand_of
        self._job = job or JobProgress()
        self._hand_at_break: object = None
        self._hand_when_used_up: object = None
        self._unseen: dict[RecordHolder, None] = {}
        """The holders whose latest loop may end unseen."""
        self._in_statement: set[RecordHolder] = set()
        """The holders in a loop that shows its failure. That loop also stands for the loops in its body."""

    def has_broken_off(self, holder: RecordHolder) -> bool:
        """Whether the holder has left a loop with `break` or `return`, and has taken no record since."""
        return self._hand_at_break is not None and self._hand_of(holder) is self._hand_at_break

    def note_start(self, owner: RecordHolder, *, shows_failure: bool) -> None:
        """Note a new loop, and fail the earlier loops that have ended unseen."""
        self._on_taking()
        self._job.is_mixed |= bool(self._in_statement)
        for earlier in [
            holder for holder in self._unseen.copy() if holder is owner or not is_running(holder)
        ]:
            self._unseen.pop(earlier, None)
            has_failed = earlier is not owner and failure_of(earlier)  # its own failure is the better reason
            is_used_up = self._hand_of(earlier) is self._hand_when_used_up
            if not (has_failed or is_used_up or self.has_broken_off(earlier)):
                self.on_failure(FailedLoop(earlier, _UNSEEN_ENDING))
        if shows_failure:
            self._in_statement.add(owner)
        elif owner not in self._in_statement:
            self._unseen[owner] = None

    def note_end(self, owner: RecordHolder, *, is_break: bool) -> None:
        """Note the end of a `for` statement. `is_break` tells whether `break` or `return` has left it."""
        self._in_statement.discard(owner)
        if is_break:
            self._hand_at_break = self._hand_of(owner)
            if self._job.has_block or self._job.is_mixed:
                self._job.is_mixed = True
            else:
                self.confirm()

    def note_request(self) -> None:
        """Note that the application asks for a record, but not by a plain loop."""
        self._on_taking()
        self._job.is_mixed = True

    def note_used_up(self, owner: RecordHolder) -> None:
        """Note that a wrapper has given its last record."""
        self._hand_when_used_up = self._hand_of(owner)


def watched[T](
    iterator: T,
    step: Callable[[], object],
    owner: RecordHolder,
    endings: LoopEndings | None,
    trace: LoopTracer | None = None,
) -> T:
    """The result of `__iter__` or `__aiter__`, which must call this directly. `step` gives the next item.

    A `for` statement gets an iterator of its own, which reports the ending of the loop.
    """
    frame = sys._getframe(1).f_back
    before = cancellations_of(owner)
    is_statement = frame is not None and begins_loop(frame)
    # `break` in the user of a generator arrives in the generator as an exception, and perhaps much later.
    shows_failure = is_statement and not _is_generator(frame)
    if endings is not None and not isinstance(iterator, _HandedIterator):
        endings.note_start(owner, shows_failure=shows_failure)
        if not shows_failure:
            handed = _HandedIterator(step, owner, endings, trace)
            iterator = cast("T", handed)
            step = handed.__next__
    if frame is None or not is_statement or (endings is None and trace is None):
        return iterator

    traced = trace(step) if trace is not None and shows_failure else None

    def report(is_break: bool) -> None:
        if endings is not None:
            endings.note_end(owner, is_break=is_break)
        if is_break or not shows_failure:
            return
        was_cancelled = cancellations_of(owner) > before
        if endings is not None:
            reason = f"{'a timeout or cancellation' if was_cancelled else 'an exception'} has left the loop"
            endings.on_failure(FailedLoop(owner, reason, is_plain=True, was_cancelled=was_cancelled))
        if traced is not None:  # an iterator cannot see the exception
            traced.end("CancelledError" if was_cancelled else "_OTHER")

    return cast("T", WatchedLoop(frame, traced or step, report))


def _is_generator(frame: FrameType | None) -> bool:
    return frame is not None and bool(frame.f_code.co_flags & (CO_GENERATOR | CO_ASYNC_GENERATOR))


class _HandedIterator:
    """The result of `iter(records)` or `aiter(records)`. All loops over this object are one iteration."""

    def __init__(
        self, step: Callable[[], Any], owner: RecordHolder, endings: LoopEndings, trace: LoopTracer | None
    ) -> None:
        self._step = step
        self._owner = owner
        self._endings = endings
        self._trace = trace
        self._last_request: object = None

    def __next__(self) -> Any:
        self._endings.note_request()
        self._last_request = caller_state()
        return self._step()

    def __del__(self) -> None:
        """A wrapper that is used up lets go in the place in which it gave its last record."""
        if self._last_request is not None and caller_state() == self._last_request:
            self._endings.note_used_up(self._owner)

    def __iter__(self) -> _HandedIterator:
        return watched(self, self.__next__, current_holder(), self._endings, self._trace)

    __aiter__ = __iter__
    __anext__ = __next__
