"""Measures event loop stalls, to reveal work that delays timers."""

import asyncio
from collections.abc import Callable

from kraft.process.events import Events

TICK = 0.1
"""Seconds between checks. A stall may be underestimated by up to this much."""

LONG_STALL = 0.5
"""Stalls of at least this many seconds are logged, since clients and other nodes notice them."""

MINUTE = 60.0


class LoopWatch:
    """Measures how late a timer fires.

    The timer fires every `interval` seconds and calls `on_tick`. Periodic work can thus share the timer:
    wake-ups are most of an idle node's CPU time.
    """

    def __init__(self, interval: float = TICK, on_tick: Callable[[], None] | None = None) -> None:
        self._interval = interval
        self._on_tick = on_tick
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

    async def run(self) -> None:
        """Measure until cancelled."""
        self.start()
        try:
            await asyncio.Event().wait()
        finally:
            self.stop()

    def start(self) -> None:
        """Begin to measure."""
        self._loop = asyncio.get_running_loop()
        now = self._loop.time()
        self._minute_ends = now + MINUTE
        self._schedule(now)

    def stop(self) -> None:
        """Stop measuring."""
        if self._timer is not None:
            self._timer.cancel()

    def _schedule(self, now: float) -> None:
        self._due = now + self._interval
        self._timer = self._loop.call_at(self._due, self._check)

    def note(self, stall: float) -> None:
        """Count a timer that fired `stall` seconds late."""
        if stall > self._this_minute:
            self._this_minute = stall
            self.longest = max(self.longest, stall)

    def _check(self) -> None:
        now = self._loop.time()
        stall = now - self._due
        if now >= self._minute_ends:
            self._last_minute = self._this_minute
            self._this_minute = 0.0
            self._minute_ends = now + MINUTE
        self.note(stall)
        if stall >= LONG_STALL:
            self._events.warning("loop.held", seconds=round(stall, 3))
        self._schedule(now)
        if self._on_tick is not None:
            self._on_tick()
