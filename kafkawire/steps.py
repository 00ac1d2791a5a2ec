"""Long work as a generator, and the one place that drives such a generator.

Work that may take longer than some milliseconds is a generator. Each `yield` is a step: the work hands the
thread back to its caller, and says what must happen before the work goes on. The result is the generator's
return value. `Steps` is the plainest form, whose only step is a pause. `logstore.steps` adds the steps that
wait for a disk or for the bucket.

These two are all the steps that a scheduler ever sees. A few cores also use a generator as a dialogue with
their one caller. Such a generator never reaches a scheduler, because that caller answers each `yield`:

    dialogue          yields                   and gets
    ----------------  -----------------------  -------------------------------
    `DecisionSteps`   metadata records         the view with these records
    `Work`            the cost of a piece      nothing; `in_steps` adds pauses
    `Reading`         an extent of the bucket  the verified bytes
    `Rule`            a pair of schemas        the pair's verdict

Nested work uses `yield from`. All other callers use the functions of this module, so that nobody else has to
know that a generator ends by raising StopIteration.
"""

from collections.abc import Callable, Generator, Iterator
from contextlib import closing
from typing import Any, overload

type Steps[T] = Generator[None, None, T]
"""Work that pauses after each short piece, and waits for nothing."""


class Done[T]:
    """The end of some work, with the work's result."""

    __slots__ = ("result",)

    def __init__(self, result: T) -> None:
        self.result = result


@overload
def advance[Step, Answer, T](
    steps: Generator[Step, Answer, T], answer: Answer | None = None
) -> Step | Done[T]: ...
@overload
def advance[Step](steps: Iterator[Step]) -> Step | Done[None]: ...
def advance(steps: Any, answer: Any = None) -> Any:
    """Run the work up to its next step, or to its end. `answer` is the outcome of the previous step."""
    try:
        return next(steps) if answer is None else steps.send(answer)
    except StopIteration as end:
        return Done(end.value)


def interrupt[Step, T](steps: Generator[Step, Any, T], error: BaseException) -> Step | Done[T]:
    """As `advance`, after a step that has failed. The work gets `error` at its `yield`."""
    try:
        return steps.throw(error)
    except StopIteration as end:
        return Done(end.value)


def run_to_end[Step, Answer, T](
    steps: Generator[Step, Answer, T], take: Callable[[Step], Answer] | None = None
) -> T:
    """Do all the work in this thread. `take` carries out each step, and returns the step's outcome."""
    step = advance(steps)
    while not isinstance(step, Done):
        step = advance(steps, None if take is None else take(step))
    return step.result


def take_while[Step, T](
    steps: Generator[Step, None, T], is_wanted: Callable[[], bool]
) -> Generator[Step, None, Done[T] | None]:
    """Pass on the steps, and ask `is_wanted` before each. Returns None if the work was given up."""
    with closing(steps):
        while is_wanted():
            step = advance(steps)
            if isinstance(step, Done):
                return step
            yield step
    return None
