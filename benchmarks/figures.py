"""Figures with the bounds they should keep, and the table that shows them."""

from __future__ import annotations

import dataclasses
import math
import statistics
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

Spread = tuple[float, float]
"""The lowest and the highest value of a figure's rounds."""


@dataclass(frozen=True, slots=True)
class Other:
    """The same quantity for another product or setup. `bound` applies to the ratio.

    `value` is None if the product has not kept up with the load, so that no ratio exists.
    """

    name: str
    value: float | None
    bound: float | None = None
    spread: Spread | None = None


@dataclass(frozen=True, slots=True)
class Figure:
    """One measured number.

    `bound` is its maximum; None for informational figures. With `at_least`, all bounds are minimums.
    `benchmark` names the module that has measured the figure, and `build` the build of kraft-node.
    """

    name: str
    value: float
    unit: str
    bound: float | None = None
    note: str = ""
    at_least: bool = False
    beside: tuple[Other, ...] = ()
    benchmark: str = ""
    build: str = "plain"
    spread: Spread | None = None
    has_kept_up: bool = True
    """False if kraft-node has not kept up with the load. No table then shows the value, or a ratio."""

    def ratio(self, other: float) -> float:
        """This figure divided by another value. Both count as printed, so the ratio follows from its row."""
        return _rounded(self.value) / _rounded(other) if other else math.inf

    def judged(self, value: float, bound: float | None) -> tuple[str, str]:
        """The bound with its sign, and `met` or `missed`. Both are empty without a bound."""
        if bound is None:
            return "", ""
        is_met = value >= bound if self.at_least else value <= bound
        return f"{'≥' if self.at_least else '≤'} {shown(bound)}", "met" if is_met else "missed"

    def rows(self) -> Iterator[tuple[str, ...]]:
        """The rows of the terminal's table: this figure, and then its ratios."""
        if not self.has_kept_up:
            yield self.name, BEHIND, "", "missed", self.note
            return
        yield self.name, f"{shown(self.value)} {self.unit}", *self.judged(self.value, self.bound), self.note
        for other in self.beside:
            if other.value is None:
                yield f"  {other.name}", BEHIND, "", "", ""
            else:
                name, ratio = (
                    f"  over {shown(other.value)} {self.unit} of {other.name}",
                    self.ratio(other.value),
                )
                yield name, f"{shown(ratio)} times", *self.judged(ratio, other.bound), ""

    def as_json(self) -> dict[str, object]:
        """All fields and the verdict, for `json.dump`."""
        return {**dataclasses.asdict(self), "verdict": self.judged(self.value, self.bound)[1]}

    @classmethod
    def from_json(cls, saved: Mapping[str, Any]) -> Figure:
        """The inverse of `as_json`."""
        fields = {name: value for name, value in saved.items() if name not in ("verdict", "beside")}
        beside = tuple(Other(**_with_spread(other)) for other in saved["beside"])
        return cls(**_with_spread(fields), beside=beside)


def _with_spread(fields: Mapping[str, Any]) -> dict[str, Any]:
    """The fields, with the spread as a tuple again. JSON has only lists."""
    spread = fields.get("spread")
    return {**fields, "spread": tuple(spread) if spread else None}


def spread_of(rounds: Sequence[float]) -> Spread | None:
    """The range of the rounds. A single round has none."""
    return (min(rounds), max(rounds)) if len(rounds) > 1 else None


def compared(
    name: str,
    unit: str,
    own: Sequence[float],
    other: str,
    theirs: Sequence[float],
    bound: float | None = None,
    *,
    at_least: bool = False,
) -> Figure:
    """The median of some rounds, beside the median of `other`. `bound` applies to the ratio."""
    beside = Other(other, statistics.median(theirs), bound, spread_of(theirs))
    return Figure(
        name, statistics.median(own), unit, at_least=at_least, beside=(beside,), spread=spread_of(own)
    )


def _rounded(value: float, significant: int = 3) -> float:
    return float(f"{value:.{significant}g}")


BEHIND = "did not keep up"
HEADINGS = ("figure", "measured", "bound", "", "how")


def shown(value: float, significant: int = 3) -> str:
    """A number with so many significant digits, never in scientific notation."""
    if value == 0 or not math.isfinite(value):
        return f"{value:.0f}"
    digits = max(0, significant - 1 - math.floor(math.log10(abs(value))))
    text = f"{_rounded(value, significant):,.{digits}f}"
    return text.rstrip("0").rstrip(".") if "." in text else text


def text_table(figures: Sequence[Figure]) -> str:
    """The table for a terminal."""
    rows = [HEADINGS, *(row for figure in figures for row in figure.rows())]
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
