"""Records as CSV for spreadsheets. No cell is a formula. Null is an empty cell, and an empty text is `""`."""

import re
from collections.abc import Iterable
from datetime import UTC
from typing import Final

from kraft.admin.operations.records.decoding.decoders import FoundRecord
from kraft.admin.operations.records.decoding.values import DecodedValue
from kraft.admin.operations.safe_text import printable, spreadsheet_cell
from kraft.admin.operations.units import format_time

COLUMNS: Final = ("partition", "offset", "timestamp", "key", "value", "headers")
BYTE_ORDER_MARK: Final = "\ufeff"
"""The start of a file. Excel needs the mark to read UTF-8."""


def csv_header(*, with_topic: bool = False) -> str:
    """The names of the columns, with a line end."""
    return _line(("topic", *COLUMNS) if with_topic else COLUMNS)


def csv_row(record: FoundRecord, *, with_topic: bool = False) -> str:
    """A record, with a line end. A null header has no `=`."""
    headers = ", ".join(
        header.name if header.value.format == "null" else f"{header.name}={header.value.text}"
        for header in record.headers
    )
    cells = [
        str(record.partition),
        str(record.offset),
        _cell(format_time(record.timestamp, UTC)),
        _nullable(record.key),
        _nullable(record.value),
        _cell(headers) if record.headers else "",
    ]
    return _line([_cell(record.topic), *cells] if with_topic else cells)


def csv_line(texts: Iterable[str | None]) -> str:
    """Any cells, with a line end."""
    return _line("" if text is None else _cell(text) for text in texts)


def _nullable(value: DecodedValue) -> str:
    return "" if value.format == "null" else _cell(value.text)


def _cell(text: str) -> str:
    """Neutralise formulas. In many locales, spreadsheets begin a cell after a semicolon and any quotes."""
    inert = "".join(map(spreadsheet_cell, re.split('(;"*)', printable(text))))
    # The module `csv` tells None from an empty text only if it quotes every text.
    return '"' + inert.replace('"', '""') + '"' if not inert or "," in inert or '"' in inert else inert


def _line(cells: Iterable[str]) -> str:
    return ",".join(cells) + "\r\n"
