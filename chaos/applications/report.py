"""The report of a failed history: the error, the faults, and the application's output."""

import asyncio
import traceback
from collections import deque
from collections.abc import Callable
from itertools import count
from pathlib import Path
from types import FrameType

MAX_EVENTS = 60
MAX_OUTPUT = 40
"""The latest lines that a report shows."""
MAX_LINE = 200
"""Characters."""
_SIMULATION = f"{Path(__file__).parents[1]}/"
_ASYNCIO = str(Path(asyncio.__file__).parent)


class FaultTimeline:
    """The latest faults and lines of output. `now` gives the seconds since the test began."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._numbers = count()
        self._events: deque[tuple[int, str]] = deque(maxlen=MAX_EVENTS)
        self._output: deque[tuple[int, str]] = deque(maxlen=MAX_OUTPUT)

    def event(self, text: str) -> None:
        """Note a fault, or the start or end of a process."""
        self._events.append(self._line(text))

    def output(self, text: str) -> None:
        """Note a line of the application. Output never displaces events."""
        self._output.append(self._line(f"| {text}"))

    def _line(self, text: str) -> tuple[int, str]:
        return next(self._numbers), f"{self._now():9.3f} s  {text[:MAX_LINE]}"

    def report(self, problem: str) -> str:
        """The problem, followed by the timeline."""
        self.event("the history fails")
        lines = sorted([*self._events, *self._output])
        omitted = lines[-1][0] + 1 - len(lines)
        heading = f"Timeline, without {omitted} earlier lines:" if omitted else "Timeline:"
        return "\n".join([problem.rstrip(), "", heading, *(text for _, text in lines)])


def summary_of(error: BaseException) -> str:
    """The exception's type and the first line of its message."""
    return ": ".join([type(error).__name__, *str(error).splitlines()[:1]])


def traceback_of(error: BaseException) -> str:
    """The exception's traceback, from the first frame outside the simulation."""
    frames = error.__traceback__
    while frames is not None and frames.tb_frame.f_code.co_filename.startswith(_SIMULATION):
        frames = frames.tb_next
    return "".join(traceback.format_exception(type(error), error, frames))


def stack_of(frame: FrameType | None) -> str:
    """The innermost calls that lead to a running frame."""
    return "".join(traceback.format_stack(frame, limit=6))


def awaits_of(task: asyncio.Task[object]) -> str:
    """The chain of `await` expressions at which a task waits."""
    frames = []
    awaited: object = task.get_coro()
    while (frame := getattr(awaited, "cr_frame", None)) is not None:
        if not frame.f_code.co_filename.startswith((_SIMULATION, _ASYNCIO)):
            frames.append((frame, frame.f_lineno))
        awaited = getattr(awaited, "cr_await", None)
    return "".join(traceback.StackSummary.extract(iter(frames)).format())
