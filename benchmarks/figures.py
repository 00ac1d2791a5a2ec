"""Measured figures, and the table that shows them."""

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
    """The same quantity for another product or setup.

    `value` is None if the product has not kept up with the load, so that no ratio exists.
    """

    name: str
    value: float | None
    _: dataclasses.KW_ONLY
    spread: Spread | None = None


@dataclass(frozen=True, slots=True)
class Figure:
    """One measured number.

    `benchmark` names the module that has measured the figure, and `build` the build of kraft-node.
    """

    name: str
    value: float
    unit: str
    _: dataclasses.KW_ONLY
    note: str = ""
    beside: tuple[Other, ...] = ()
    benchmark: str = ""
    build: str = "plain"
    spread: Spread | None = None
    has_kept_up: bool = True
    """False if kraft-node has not kept up with the load. No table then shows the value, or a ratio."""

    def ratio(self, other: float) -> float:
        """This figure divided by another value. Both count as printed, so the ratio follows from its row."""
        return _rounded(self.value) / _rounded(other) if other else math.inf

    def rows(self) -> Iterator[tuple[str, ...]]:
        """The rows of the terminal's table: this figure, and then its ratios."""
        if not self.has_kept_up:
            yield self.name, BEHIND, self.note
            return
        yield self.name, f"{shown(self.value)} {self.unit}", self.note
        for other in self.beside:
            if other.value is None:
                yield f"  {other.name}", BEHIND, ""
            else:
                name = f"  over {shown(other.value)} {self.unit} of {other.name}"
                yield name, f"{shown(self.ratio(other.value))} times", ""

    def as_json(self) -> dict[str, object]:
        """All fields, for `json.dump`."""
        return dataclasses.asdict(self)

    @classmethod
    def from_json(cls, saved: Mapping[str, Any]) -> Figure:
        """The inverse of `as_json`."""
        beside = tuple(Other(**_fields_of(Other, other)) for other in saved["beside"])
        return cls(**_fields_of(cls, {**saved, "beside": beside}))


def _fields_of(kind: type[Figure | Other], saved: Mapping[str, Any]) -> dict[str, Any]:
    """The saved values that this class has fields for, with the spread as a tuple. JSON has only lists."""
    fields = {each.name: saved[each.name] for each in dataclasses.fields(kind) if each.name in saved}
    spread = saved.get("spread")
    return {**fields, "spread": tuple(spread) if spread else None}


def spread_of(rounds: Sequence[float]) -> Spread | None:
    """The range of the rounds. A single round has none."""
    return (min(rounds), max(rounds)) if len(rounds) > 1 else None


def compared(name: str, unit: str, own: Sequence[float], other: str, theirs: Sequence[float]) -> Figure:
    """The median of some rounds, beside the median of `other`."""
    beside = Other(other, statistics.median(theirs), spread=spread_of(theirs))
    return Figure(name, statistics.median(own), unit, beside=(beside,), spread=spread_of(own))


def _rounded(value: float, significant: int = 3) -> float:
    return float(f"{value:.{significant}g}")


BEHIND = "did not keep up"
HEADINGS = ("figure", "measured", "how")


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
    right = (False, True, False)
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
