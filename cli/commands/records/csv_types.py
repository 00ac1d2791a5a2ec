"""Infers the type of each CSV column from all of its cells, as DuckDB's `read_csv` does from a sample."""

import re
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from typing import Final, NamedTuple

import msgspec

from cli.commands.records.csv_cells import Cell

_JSON_NUMBER: Final = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][-+]?[0-9]+)?")
_YEAR_LAST: Final = re.compile(
    r"([0-9]{1,2}[./-]){2}[0-9]{4}(?P<time> [0-9]{1,2}:[0-9]{2}(?P<seconds>:[0-9]{2})?(?P<half> [AP]M)?)?"
)


class _Type(NamedTuple):
    fits: Callable[[str], object]
    value_of: Callable[[str], object]


def _number(cell: str) -> object:
    """A number keeps its digits. JSON has no NaN, which in a file mostly stands for a missing value."""
    text = cell.strip().lower()
    if _JSON_NUMBER.fullmatch(text):
        return msgspec.Raw(text)
    return None if text == "nan" else float(text)


_NUMBER: Final = _Type(
    re.compile(
        r" *(-?((0|[1-9][0-9]*)(\.[0-9]*)?|\.[0-9]+)(e[-+]?[0-9]{1,2})?|nan) *", re.IGNORECASE
    ).fullmatch,
    _number,
)
"""A cell with a leading zero, such as a postal code, is no number."""
_BOOLEAN: Final = _Type(
    re.compile("true|false|t|f|yes|no", re.IGNORECASE | re.ASCII).fullmatch, lambda cell: cell[0] in "tTyY"
)
_CLOCK: Final = r"([01]?[0-9]|2[0-3])(:[0-5][0-9]){1,2}(\.[0-9]+)?"


def _padded(cell: str) -> str:
    """ISO 8601, which SQL reads as a date, and which sorts in the order of time."""
    return re.sub(r"(?<![0-9.])([0-9])(?![0-9])", r"0\1", cell.replace("/", "-"))


_YEAR_FIRST: Final = _Type(
    re.compile(rf"[0-9]{{4}}[-/](0?[1-9]|1[0-2])[-/](0?[1-9]|[12][0-9]|3[01])([ T]{_CLOCK})?").fullmatch,
    _padded,
)
_TIME: Final = _Type(re.compile(_CLOCK).fullmatch, _padded)


def _date_with_year_last(*formats: str) -> _Type:
    """Dates as a spreadsheet saves them, with or without a time. They become ISO 8601."""

    def iso_text(cell: str) -> str | None:
        if not (found := _YEAR_LAST.fullmatch(cell)):
            return None
        if found["half"]:
            time = " %I:%M"
        elif found["time"]:
            time = " %H:%M"
        else:
            time = ""
        time += (":%S" if found["seconds"] else "") + (" %p" if found["half"] else "")
        for pattern in formats:
            with suppress(ValueError):
                moment = datetime.strptime(cell, pattern + time)  # noqa: DTZ007
                return str(moment if time else moment.date())
        return None

    return _Type(iso_text, iso_text)


_DAY_FIRST: Final = _date_with_year_last("%d.%m.%Y", "%d/%m/%Y", "%d-%m-%Y")
_MONTH_FIRST: Final = _date_with_year_last("%m/%d/%Y", "%m-%d-%Y")
_FORMATTED_NUMBER: Final = _Type(
    re.compile(r"-?[$€£]?(0|[1-9][0-9]*|[1-9][0-9]{0,2}([,.'\s][0-9]{3})+)([.,][0-9]+)?\s?[%€]?").fullmatch,
    str,
)
"""Such a cell stays text: the value of 1,234 would be a guess, and a number has no unit."""
_TYPES: Final = (_NUMBER, _BOOLEAN, _YEAR_FIRST, _TIME, _DAY_FIRST, _MONTH_FIRST, _FORMATTED_NUMBER)
"""If several types fit a column, the first one is chosen."""
_EITHER_ORDER: Final = [_DAY_FIRST, _MONTH_FIRST]
_SAMPLED_CELLS: Final = 200


class ColumnSurvey:
    """Finds the type that fits each column. An empty cell fits every type."""

    def __init__(self) -> None:
        self._fitting: dict[str, list[_Type]] = {}
        """The types that fit all cells so far. A column with only empty cells is missing."""
        self._samples: dict[str, list[str]] = defaultdict(list)
        """The first cells of each column."""
        self._first_misfits: dict[tuple[str, _Type], str] = {}

    def see(self, column: str, cell: Cell) -> None:
        """Take note of a cell."""
        if not cell:
            return
        if len(sample := self._samples[column]) < _SAMPLED_CELLS:
            sample.append(cell)
        fitting = []
        for candidate in self._fitting.get(column, _TYPES):
            if candidate.fits(cell):
                fitting.append(candidate)
            else:
                self._first_misfits[column, candidate] = cell
        self._fitting[column] = fitting

    @property
    def exceptions(self) -> dict[str, str]:
        """The columns that stay text although most of their first cells fit a type, each with a misfit."""
        found = {}
        for column, sample in self._samples.items():
            if self._fitting[column]:
                continue
            counts = {kind: len(list(filter(kind.fits, sample))) for kind in _TYPES}
            usual = max(counts, key=counts.__getitem__)
            if 2 * counts[usual] > len(sample):
                found[column] = self._first_misfits[column, usual]
        return found

    @property
    def numeric_columns(self) -> list[str]:
        """The columns that have only numbers so far."""
        return [column for column, types in self._fitting.items() if _NUMBER in types]

    @property
    def formatted_columns(self) -> list[str]:
        """The columns of numbers that stay text, such as 12,5 or $3."""
        return [column for column, types in self._fitting.items() if types == [_FORMATTED_NUMBER]]

    @property
    def ambiguous_date_columns(self) -> list[str]:
        """The columns of dates that stay text, because no cell shows whether the day comes first."""
        return [column for column, types in self._fitting.items() if types == _EITHER_ORDER]

    def value(self, column: str, cell: Cell) -> object:
        """The JSON value of a cell that the survey has seen."""
        types = self._fitting.get(column)
        return types[0].value_of(cell) if cell and types and types != _EITHER_ORDER else cell or None
