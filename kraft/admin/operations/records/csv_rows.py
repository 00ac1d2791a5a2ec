"""Records as CSV for spreadsheets. No cell is a formula. Null is an empty cell, and an empty text is `""`.

JSON keeps its meaning, since it has escapes for the dangerous characters. Other text may have to be changed.
"""

import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from datetime import UTC
from typing import Final, NamedTuple

import msgspec

from kraft.admin.operations.records.decoding.decoders import FoundRecord
from kraft.admin.operations.records.decoding.values import MALFORMED, DecodedValue, json_text
from kraft.admin.operations.safe_text import FORMULA_START, printable, printable_json, spreadsheet_cell
from kraft.admin.operations.units import format_time

COLUMNS: Final = ("partition", "offset", "timestamp", "key", "value", "headers")
CHANGED: Final = "changed"
"""The last column of a download, which has no other place for a warning. It names the row's changed cells."""
BYTE_ORDER_MARK: Final = "\ufeff"
"""The start of a file. Excel needs the mark to read UTF-8."""
HOW_CHANGED: Final = "by an apostrophe before a formula, or by an escape for a control character"

_CELL_START: Final = re.compile('(;"*)')
"""In many locales, spreadsheets begin a cell after a semicolon and any quotes."""
_BEFORE_FORMULA: Final = re.compile(f';(?="*(?:{FORMULA_START.pattern}))')


class CsvLine(NamedTuple):
    """A line with its end, and the columns whose cells no longer mean what the original texts meant."""

    text: str
    changed: Sequence[str]


class _Cell(NamedTuple):
    text: str
    is_changed: bool = False


def csv_header(*, with_topic: bool = False) -> str:
    """The names of the columns, with a line end."""
    return _joined(("topic", *COLUMNS) if with_topic else COLUMNS)


def csv_row(record: FoundRecord, *, with_topic: bool = False) -> CsvLine:
    """A record. A null header has no `=`."""
    cells = _cells_of(record)
    if with_topic:
        return _line(("topic", *COLUMNS), [_cell(record.topic), *cells])
    return _line(COLUMNS, cells)


def download_header() -> str:
    """The names of the columns of `download_row`."""
    return _joined((*COLUMNS, CHANGED))


def download_row(record: FoundRecord) -> str:
    """A record with the column CHANGED."""
    cells = _cells_of(record)
    return _joined([*(cell.text for cell in cells), " ".join(_changed(COLUMNS, cells))])


def csv_line(columns: Sequence[str], texts: Iterable[str | None]) -> CsvLine:
    """Any cells."""
    return _line(columns, [_Cell("") if text is None else _cell(text) for text in texts])


def _cells_of(record: FoundRecord) -> list[_Cell]:
    headers = ", ".join(
        header.name if header.value.format == "null" else f"{header.name}={header.value.text}"
        for header in record.headers
    )
    return [
        _Cell(str(record.partition)),
        _Cell(str(record.offset)),
        _cell(format_time(record.timestamp, UTC)),
        _nullable(record.key),
        _nullable(record.value),
        _cell(headers) if record.headers else _Cell(""),
    ]


def _nullable(value: DecodedValue) -> _Cell:
    return _Cell("") if value.format == "null" else _cell(value.text, is_json=value.is_json)


def _cell(text: str, *, is_json: bool = False) -> _Cell:
    """An object or an array counts as JSON by its look, as in a column of SQL."""
    inert = "".join(map(spreadsheet_cell, _CELL_START.split(printable(text))))
    if inert != text and (is_json or text.lstrip().startswith(("{", "["))):
        with suppress(*MALFORMED):
            return _Cell(_quoted(_inert_json(text)))
    return _Cell(_quoted(inert), is_changed=inert != text)


def _inert_json(text: str) -> str:
    """The same value on one line. JSON has semicolons only in strings, where an escape can replace them."""
    on_one_line = msgspec.json.format(json_text(text.encode()), indent=-1)
    return _BEFORE_FORMULA.sub(r"\\u003b", printable_json(on_one_line))


def _quoted(text: str) -> str:
    """The module `csv` tells None from an empty text only if it quotes every text."""
    return '"' + text.replace('"', '""') + '"' if not text or "," in text or '"' in text else text


def _changed(columns: Sequence[str], cells: Sequence[_Cell]) -> list[str]:
    return [column for column, cell in zip(columns, cells, strict=True) if cell.is_changed]


def _line(columns: Sequence[str], cells: Sequence[_Cell]) -> CsvLine:
    return CsvLine(_joined(cell.text for cell in cells), _changed(columns, cells))


def _joined(cells: Iterable[str]) -> str:
    return ",".join(cells) + "\r\n"
