"""Infers the type of each CSV column from all of its cells, as DuckDB's `read_csv` does from a sample."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final, NamedTuple

import msgspec

from cli.commands.records.csv_cells import Cell

_JSON_NUMBER: Final = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][-+]?[0-9]+)?")


class _Type(NamedTuple):
    pattern: re.Pattern[str]
    value_of: Callable[[str], object]


def _number(cell: str) -> object:
    """A number keeps its digits. JSON has no NaN, which in a file mostly stands for a missing value."""
    text = cell.strip().lower()
    if _JSON_NUMBER.fullmatch(text):
        return msgspec.Raw(text)
    return None if text == "nan" else float(text)


_NUMBER: Final = _Type(
    re.compile(r" *(-?((0|[1-9][0-9]*)(\.[0-9]*)?|\.[0-9]+)(e[-+]?[0-9]{1,2})?|nan) *", re.IGNORECASE),
    _number,
)
"""A cell with a leading zero, such as a postal code, is no number."""
_BOOLEAN: Final = _Type(
    re.compile("true|false|t|f|yes|no", re.IGNORECASE | re.ASCII), lambda cell: cell[0] in "tTyY"
)
_DATE_WITH_SLASHES: Final = _Type(
    re.compile(r"[0-9]{4}/(0[1-9]|1[0-2])/(0[1-9]|[12][0-9]|3[01])( [0-9]{2}(:[0-9]{2}){1,2})?"),
    lambda cell: cell.replace("/", "-"),
)
"""Such a date becomes ISO 8601, which SQL reads as a date. The order of any other date would be a guess."""


class ColumnSurvey:
    """Finds the type that fits each column. An empty cell fits every type."""

    def __init__(self) -> None:
        self._types: dict[str, _Type | None] = {}
        """None stands for text. A column with only empty cells is missing."""

    def see(self, column: str, cell: Cell) -> None:
        """Take note of a cell."""
        if not cell:
            return
        if column not in self._types:
            fitting = (
                each for each in (_NUMBER, _BOOLEAN, _DATE_WITH_SLASHES) if each.pattern.fullmatch(cell)
            )
            self._types[column] = next(fitting, None)
        elif (known := self._types[column]) and not known.pattern.fullmatch(cell):
            self._types[column] = None

    @property
    def numeric_columns(self) -> list[str]:
        """The columns that have only numbers so far."""
        return [column for column, found in self._types.items() if found is _NUMBER]

    def value(self, column: str, cell: Cell) -> object:
        """The JSON value of a cell that the survey has seen."""
        found = self._types.get(column)
        return found.value_of(cell) if found and cell else cell or None
