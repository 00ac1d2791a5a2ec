"""Judges the rounds of a soak: the last quarter against the second. The first quarter is the warm-up."""

import statistics
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from logstore.producers.expiry import SPARED_PRODUCERS

TOLERANCE: Final = 0.05
MOST_PRODUCER_IDS: Final = SPARED_PRODUCERS + 100
"""Producer ids that a broker may know after the expiry. A new replica spares the log's last producers."""
LEAST_SUCCESS: Final = 0.5
"""The share of a kind's things that must succeed in a judged quarter. Failed things load no node."""


class Measure(StrEnum):
    """The figures that must not grow."""

    MEMORY = "memory"
    DESCRIPTORS = "descriptors"
    THREADS = "threads"
    STORED = "stored bytes"
    JOURNAL = "metadata log"


NOISE: Final = {
    Measure.MEMORY: 0,
    Measure.DESCRIPTORS: 16,
    Measure.THREADS: 8,
    Measure.STORED: 2 << 20,
    Measure.JOURNAL: 8 << 20,
}
"""Growth that always passes. Files open on demand, pools fill slowly, and logs shrink by whole segments."""


@dataclass(slots=True)
class Round:
    """One churn and its rest. `figures` has each process's measures, and `producer_ids` each broker's count.

    Memory is the mean of the whole round, because garbage collections come at any time. All other figures are
    from the end of the rest, when no short-lived thing should be left.
    """

    figures: dict[str, dict[Measure, float]] = field(default_factory=dict)
    producer_ids: dict[str, int] = field(default_factory=dict)
    succeeded: Counter[str] = field(default_factory=Counter)
    failed: Counter[str] = field(default_factory=Counter)


@dataclass(frozen=True, slots=True)
class Comparison:
    """One measure of one process: the medians of the rounds in the second and the last quarter."""

    process: str
    measure: Measure
    second: float
    last: float

    @property
    def change(self) -> float:
        """The growth as a share of the second quarter."""
        return (self.last - self.second) / max(self.second, 1)

    @property
    def has_grown(self) -> bool:
        return self.change > TOLERANCE and self.last - self.second > NOISE[self.measure]


def judged_quarters(rounds: Sequence[Round]) -> tuple[Sequence[Round], Sequence[Round]]:
    """The second and the last quarter of at least four rounds."""
    quarter = len(rounds) // 4
    return rounds[quarter : 2 * quarter], rounds[-quarter:]


def compare(rounds: Sequence[Round]) -> list[Comparison]:
    """Compare each figure that both quarters have."""
    second, last = map(_medians, judged_quarters(rounds))
    return [Comparison(*key, second[key], last[key]) for key in second if key in last]


def _medians(rounds: Sequence[Round]) -> dict[tuple[str, Measure], float]:
    values: dict[tuple[str, Measure], list[float]] = {}
    for one_round in rounds:
        for process, figures in one_round.figures.items():
            for measure, value in figures.items():
                values.setdefault((process, measure), []).append(value)
    return {key: statistics.median(series) for key, series in values.items()}


def problems(rounds: Sequence[Round], kinds: Sequence[str]) -> Iterator[str]:
    """The reasons why a complete soak fails, one line each."""
    for comparison in compare(rounds):
        if comparison.has_grown:
            yield f"{comparison.process}: {comparison.measure} grew by {comparison.change:.1%}"
    for broker in rounds[0].producer_ids:
        most = max(one_round.producer_ids[broker] for one_round in rounds)
        if most > MOST_PRODUCER_IDS:
            yield f"{broker}: knew {most:,} producer ids after their expiry"
    for name, quarter in zip(("second", "last"), judged_quarters(rounds), strict=True):
        for kind in kinds:
            succeeded = sum(one_round.succeeded[kind] for one_round in quarter)
            tried = succeeded + sum(one_round.failed[kind] for one_round in quarter)
            if not succeeded or succeeded < LEAST_SUCCESS * tried:
                yield f"{kind}: only {succeeded:,} of {tried:,} succeeded in the {name} quarter"
