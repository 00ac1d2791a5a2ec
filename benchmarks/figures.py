"""Figures with the bounds they should keep, and the table that shows them."""

from __future__ import annotations

import dataclasses
import math
import statistics
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class Figure:
    """One measured number.

    `bound` is its maximum, or its minimum with `at_least`; None for informational figures.
    `beside` names the other library, if the figure is a ratio to the SDK's preceding figure.
    `benchmark` names the module that has measured the figure.
    """

    name: str
    value: float
    unit: str
    bound: float | None = None
    note: str = ""
    at_least: bool = False
    beside: str = ""
    benchmark: str = ""

    @property
    def verdict(self) -> str:
        """`met`, `missed`, or nothing where there is no bound."""
        if self.bound is None:
            return ""
        kept = self.value >= self.bound if self.at_least else self.value <= self.bound
        return "met" if kept else "missed"

    def cells(self) -> tuple[str, str, str, str, str]:
        """The row of the table: figure, measured, bound, verdict, note."""
        sign = "≥" if self.at_least else "≤"
        bound = "" if self.bound is None else f"{sign} {shown(self.bound)} {self.unit}"
        return self.name, f"{shown(self.value)} {self.unit}", bound, self.verdict, self.note

    def as_json(self) -> dict[str, object]:
        """All fields and the verdict, for `json.dump`."""
        return {**dataclasses.asdict(self), "verdict": self.verdict}

    @classmethod
    def from_json(cls, saved: Mapping[str, Any]) -> Figure:
        """The inverse of `as_json`."""
        return cls(**{name: value for name, value in saved.items() if name != "verdict"})


def ratio(
    name: str,
    own: Sequence[float],
    other: Sequence[float],
    unit: str,
    bound: float | None = None,
    note: str = "",
    *,
    at_least: bool = False,
) -> Figure:
    """The median of the rounds' ratios. The note begins with the median of each side, in `unit`."""
    value = statistics.median(each / theirs for each, theirs in zip(own, other, strict=True))
    sides = f"{shown(statistics.median(own))} against {shown(statistics.median(other))} {unit}"
    return Figure(name, value, "times", bound, f"{sides}; {note}" if note else sides, at_least)


HEADINGS = ("figure", "measured", "bound", "", "how")


def shown(value: float) -> str:
    """A number with three significant digits, never in scientific notation."""
    if value == 0 or not math.isfinite(value):
        return f"{value:.0f}"
    digits = max(0, 2 - math.floor(math.log10(abs(value))))
    text = f"{value:,.{digits}f}"
    return text.rstrip("0").rstrip(".") if "." in text else text


def text_table(figures: Sequence[Figure]) -> str:
    """The table for a terminal."""
    rows = [HEADINGS, *(figure.cells() for figure in figures)]
    widths = [max(len(row[column]) for row in rows) for column in range(len(HEADINGS))]
    right = (False, True, True, False, False)
    lines = [
        "  ".join(
            cell.rjust(width) if aligned else cell.ljust(width)
            for cell, width, aligned in zip(row, widths, right, strict=True)
        ).rstrip()
        for row in rows
    ]
    lines.insert(1, "  ".join("-" * width for width in widths))
    return "\n".join(lines)


def percentile(values: Sequence[float], share: float) -> float:
    """The smallest value that `share` (0 to 1) of all values do not exceed."""
    ordered = sorted(values)
    return ordered[max(0, math.ceil(share * len(ordered)) - 1)]
