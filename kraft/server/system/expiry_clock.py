"""The date by which a broker expires records and producers. It stands while the wall clock is in doubt."""

from __future__ import annotations

from kraft.process.clock import Clock


class ExpiryClock:
    """The wall clock, but no later than `limit_ms`."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.limit_ms: int | None = None
        """The earliest date that a witness gives, while the clock may be far ahead."""

    @property
    def is_held(self) -> bool:
        return self.limit_ms is not None

    def now_ms(self) -> int:
        now_ms = self._clock.wall_ms()
        return now_ms if self.limit_ms is None else min(now_ms, self.limit_ms)
