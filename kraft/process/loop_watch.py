"""Measures event loop stalls, to reveal work that delays timers."""

from __future__ import annotations

import asyncio

from kraft.events import Events

TICK = 0.05
"""Seconds between checks. A stall may be underestimated by up to this much."""

LONG_HOLD = 0.5
"""Stalls of at least this many seconds are logged, since clients and other nodes notice them."""

MINUTE = 60.0


class LoopWatch:
    """Measures how late a timer fires. Call `start` from within the loop."""

    def __init__(self) -> None:
        self.longest = 0.0
        self._events = Events("loop")
        self._this_minute = 0.0
        self._last_minute = 0.0
        self._minute_ends = 0.0
        self._due = 0.0
        self._timer: asyncio.TimerHandle | None = None

    @property
    def recent(self) -> float:
        """The longest stall of the last one to two minutes, in seconds."""
        return max(self._this_minute, self._last_minute)

    def start(self) -> None:
        """Begin to measure."""
        now = asyncio.get_running_loop().time()
        self._minute_ends = now + MINUTE
        self._wait(now)

    def stop(self) -> None:
        """Stop measuring."""
        if self._timer is not None:
            self._timer.cancel()

    def _wait(self, now: float) -> None:
        self._due = now + TICK
        self._timer = asyncio.get_running_loop().call_at(self._due, self._look)

    def _look(self) -> None:
        now = asyncio.get_running_loop().time()
        held = now - self._due
        if now >= self._minute_ends:
            self._last_minute, self._this_minute = self._this_minute, 0.0
            self._minute_ends = now + MINUTE
        self._this_minute = max(self._this_minute, held)
        self.longest = max(self.longest, held)
        if held >= LONG_HOLD:
            self._events.warning("loop.held", seconds=round(held, 3))
        self._wait(now)
