"""The clock interface. Code that needs the time takes a `Clock`, and never reads a global clock."""

import time
from typing import Protocol


class Clock(Protocol):
    """A monotonic clock and a wall clock."""

    def monotonic(self) -> float:
        """Seconds since some fixed moment; never goes back. For deadlines, leases and heartbeats."""

    def wall_ms(self) -> int:
        """Milliseconds since 1970-01-01 UTC; may jump either way. For record timestamps and retention."""


class SystemClock:
    """The clocks of this machine; see `Clock`."""

    # Called for every request, so it avoids a wrapper function.
    monotonic = staticmethod(time.monotonic)

    def wall_ms(self) -> int:
        return time.time_ns() // 1_000_000
