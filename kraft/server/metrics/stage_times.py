"""Keeps a bounded sample of the times of recent events, and computes its quantiles."""

from collections.abc import Sequence
from typing import Final

MAX_SAMPLES: Final = 1000
QUANTILES: Final = ("0.50", "0.75", "0.95", "0.98", "0.99", "0.999")
"""Kafka's percentiles, as jmx_exporter's rules write them."""


class StageTimes:
    """The seconds of each stage of every `stride`-th event. A full sample is thinned out evenly."""

    def __init__(self) -> None:
        self.stride = 1
        self._current: list[Sequence[float]] = []
        self._previous: list[Sequence[float]] = []

    def add(self, stages: Sequence[float]) -> None:
        """Add the times of an event."""
        self._current.append(stages)
        if len(self._current) == MAX_SAMPLES:
            self._current = self._current[::3]
            self.stride *= 3

    def begin_window(self) -> None:
        """Forget the previous window, and begin a new sample."""
        self._previous = self._current
        self._current = []
        self.stride = 1

    def quantiles(self) -> dict[str, list[float]]:
        """Each quantile of each stage in milliseconds, over both windows; empty without events."""
        stages = [sorted(times) for times in zip(*self._previous, *self._current, strict=True)]
        return {
            quantile: [round(times[int(float(quantile) * len(times))] * 1000, 3) for times in stages]
            for quantile in QUANTILES
            if stages
        }
