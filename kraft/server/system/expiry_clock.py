"""The date by which a broker expires records and producers. It is held while the wall clock is in doubt."""

from typing import Final

from kraft.process.clock import Clock

MAX_STEP_MS: Final = 60_000
"""A smaller step of the wall clock is no jump."""


class ExpiryClock:
    """The wall clock without its jumps ahead, and no later than `limit_ms`."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._trusted_lead_ms = self._lead_ms()
        self._error_ms = 0
        self.limit_ms: int | None = None
        """The earliest date that a witness gives, while the clock may be far ahead."""

    def _lead_ms(self) -> int:
        return self._clock.wall_ms() - round(self._clock.monotonic() * 1000)

    def jump_ms(self) -> int:
        """The milliseconds that the wall clock has gained on the monotonic clock; 0 without a jump."""
        gain = self._lead_ms() - self._trusted_lead_ms
        if gain < -MAX_STEP_MS:  # an earlier date expires nothing
            self.accept(gain)
        return gain if gain > MAX_STEP_MS else 0

    def accept(self, jump_ms: int) -> None:
        """Take a jump for a correction."""
        self._trusted_lead_ms += jump_ms
        self._error_ms = 0

    def disregard(self, error_ms: int) -> None:
        """Follow the other nodes, which the wall clock is a little ahead of. That date is in no doubt."""
        self._trusted_lead_ms = self._lead_ms() - error_ms
        self._error_ms = error_ms

    @property
    def is_held(self) -> bool:
        return self.limit_ms is not None or self.jump_ms() > self._error_ms + MAX_STEP_MS

    def monotonic(self) -> float:
        return self._clock.monotonic()

    def wall_ms(self) -> int:
        """The machine's date, for the controller to judge. No later date stays trusted."""
        self.jump_ms()  # notes a step back
        return self._clock.wall_ms()

    def now_ms(self) -> int:
        wall_ms = self.wall_ms()
        steady_ms = round(self._clock.monotonic() * 1000) + self._trusted_lead_ms + MAX_STEP_MS
        now_ms = min(wall_ms, steady_ms)
        return now_ms if self.limit_ms is None else min(now_ms, self.limit_ms)
