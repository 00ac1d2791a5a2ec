"""Derives rates and means from totals that are read at each scrape, so that no timer is needed."""

from typing import Final

WINDOW: Final = 30.0
"""Seconds of a window, as Kafka's `metrics.sample.window.ms`."""


class RecentRatio:
    """The growth of one total, divided by the growth of another, over the last one or two windows.

    If scrapes are rarer than WINDOW, the ratio covers the time since the previous scrape.
    """

    def __init__(self) -> None:
        self._marks: list[tuple[float, float, float]] = []

    def read(self, total: float, divisor: float, now: float) -> float | None:
        """The ratio; None until the divisor has grown. `now` is monotonic seconds."""
        if not self._marks or now - self._marks[-1][2] >= WINDOW:
            self._marks = [*self._marks[-1:], (total, divisor, now)]
        old_total, old_divisor, _ = self._marks[0]
        return (total - old_total) / (divisor - old_divisor) if divisor > old_divisor else None

    def per_second(self, total: float, now: float) -> float | None:
        """The total's rate; None at the first reading."""
        return self.read(total, now, now)
