"""Lets a coroutine work in the turns that the scheduler gives it."""

from collections.abc import AsyncIterator, Callable, Iterable
from typing import Final

from kraft.process.clock import Clock
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.scheduler import Lane, turn_length

FULL_BACKLOG_AFTER: Final = 10.0
"""Seconds of waiting for turns after which a background job has its largest share."""
MAX_ITEMS_PER_TURN: Final = 50
"""Ends a turn where the clock cannot: it stands still in a simulated callback, and is coarse on Windows."""


class Pace:
    """The turns of one job, of which the first begins at once. For `backlog`, see `Account.backlog`."""

    def __init__(self, now: Callable[[], float], work_class: WorkClass, backlog: float = 0.0) -> None:
        self._now = now
        self._lane = Lane(work_class, now)
        self._lane.backlog = backlog
        self.begin_turn()

    def begin_turn(self) -> None:
        """Begin a turn without queueing, because the job has just waited for something else."""
        self.turn_ends = self._now() + turn_length(self._lane, waited=0.0)

    @property
    def is_turn_over(self) -> bool:
        """Whether `pause` would wait."""
        return self._now() >= self.turn_ends

    async def pause(self) -> None:
        """Wait for the next turn if this turn is used up."""
        if self.is_turn_over:
            await self.next_turn()

    async def next_turn(self) -> None:
        """Give up the rest of this turn, and wait for the next."""
        paused = self._now()
        length = await self._lane.next_turn()
        resumed = self._now()
        self.turn_ends = resumed + length
        if self._lane.work_class is WorkClass.BACKGROUND:
            self._lane.backlog += (resumed - paused) / FULL_BACKLOG_AFTER


async def in_turns[T](
    items: Iterable[T], clock: Clock, work_class: WorkClass = WorkClass.BACKGROUND
) -> AsyncIterator[T]:
    """Yield the items, and pause whenever a turn is used up."""
    pace = Pace(clock.monotonic, work_class)
    for number, item in enumerate(items, 1):
        if number % MAX_ITEMS_PER_TURN == 0 or pace.is_turn_over:
            await pace.next_turn()
        yield item


async def apply_in_turns(
    work: Iterable[object], clock: Clock, work_class: WorkClass = WorkClass.BACKGROUND
) -> None:
    """Exhaust a lazy iterable as `in_turns` does, at a lower cost for each item."""
    pace = Pace(clock.monotonic, work_class)
    for _ in work:
        if pace.is_turn_over:
            await pace.next_turn()
