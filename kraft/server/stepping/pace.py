"""Lets a loop in a coroutine take one turn in each pass of the event loop."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable
from typing import Final, TypeVar

from kraft.process.clock import Clock
from kraft.server.stepping.budgets import BACKGROUND_TURN

T = TypeVar("T")

BUSY_SHARE: Final = 0.25
"""On a busy node, a turn lasts this share of the time that the work has waited for the turn.

If other work takes 12 ms of each pass, a turn may last 3 ms. With turns of a fixed length, the work would get
an ever smaller share as the load grows.
"""


class Pace:
    """The turns of one piece of work. A turn lasts from `shortest` to `longest` seconds."""

    def __init__(self, now: Callable[[], float], shortest: float, longest: float) -> None:
        self._now = now
        self._shortest = shortest
        self._longest = longest
        self._turn_ends = now() + shortest

    async def pause(self) -> None:
        """Yield to the event loop if the turn is used up."""
        paused = self._now()
        if paused >= self._turn_ends:
            await asyncio.sleep(0)
            resumed = self._now()
            wanted = max(self._shortest, BUSY_SHARE * (resumed - paused))
            self._turn_ends = resumed + min(self._longest, wanted)


async def in_turns(items: Iterable[T], clock: Clock) -> AsyncIterator[T]:
    """Yield the items, for one BACKGROUND_TURN in each pass. Suits work that must not rest in between."""
    pace = Pace(clock.monotonic, BACKGROUND_TURN, BACKGROUND_TURN)
    for item in items:
        await pace.pause()
        yield item


async def apply_in_turns(work: Iterable[object], clock: Clock) -> None:
    """Exhaust a lazy iterable as `in_turns` does, at a lower cost for each item."""
    turn_ends = clock.monotonic() + BACKGROUND_TURN
    for _ in work:
        if clock.monotonic() >= turn_ends:
            await asyncio.sleep(0)
            turn_ends = clock.monotonic() + BACKGROUND_TURN
