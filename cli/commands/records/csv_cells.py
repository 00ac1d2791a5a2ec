"""Splits the lines of a CSV file (RFC 4180) into cells.

The module `csv` does not fit here. It pulls its lines, and cannot wait for a pipe.
"""

import re
from typing import Final

from cli.commands.records.input_stream import MAX_LINE
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.units import format_size

Cell = str | None
"""None is an empty cell without quotes."""

QUOTING_ADVICE: Final = 'Put the whole cell into quotes, and write a quote within the cell as "".'
_WITHIN_QUOTES: Final = re.compile(r'(?:[^"]++|"")*+')
_SPACES: Final = re.compile(" *")


class CellSplitter:
    """Takes lines without their LF, and returns rows. With `skips_spaces`, a cell begins after its spaces."""

    def __init__(self, delimiter: str, *, skips_spaces: bool = False, limit: int = MAX_LINE) -> None:
        self._delimiter = delimiter
        self._skips_spaces = skips_spaces
        self._limit = limit
        self._cells: list[Cell] = []
        self._quoted: list[str] | None = None
        """The pieces of a quoted cell that has not ended yet."""
        self._row_length = 0

    @property
    def is_within_row(self) -> bool:
        """Whether the last line has ended within quotes."""
        return self._quoted is not None

    def feed(self, line: str) -> list[Cell] | None:
        """The row that this line completes, if any; raises OperationError."""
        self._row_length += len(line) + 1
        if self._row_length > self._limit:
            raise invalid(
                f"the row exceeds {format_size(self._limit)}", "Look for a quote that is not closed."
            )
        position = 0
        end = len(line.rstrip("\r"))
        while position <= end:
            if self._quoted is None:
                position = self._begin_cell(line, position, end)
            if self._quoted is not None:
                position = self._continue_quoted(self._quoted, line, position, end)
        if self._quoted is not None:
            return None
        row = self._cells
        self._cells = []
        self._row_length = 0
        return row

    def _begin_cell(self, line: str, position: int, end: int) -> int:
        """Take a cell without quotes, or the opening quote of a cell. Returns the next position."""
        if self._skips_spaces:
            position = _end_of(_SPACES, line, position)
        if line.startswith('"', position):
            self._quoted = []
            return position + 1
        cell_end = self._next_delimiter(line, position, end)
        if "\r" in line[position:cell_end]:
            raise invalid(
                "the line has a carriage return outside quotes", "Save the file with consistent line endings."
            )
        self._cells.append(line[position:cell_end] or None)
        return cell_end + 1

    def _continue_quoted(self, pieces: list[str], line: str, position: int, end: int) -> int:
        """Take a quoted cell up to its closing quote, or to the line's end. Returns the next position."""
        closing_quote = _end_of(_WITHIN_QUOTES, line, position)
        pieces.append(line[position:closing_quote].replace('""', '"'))
        if closing_quote == len(line):
            pieces.append("\n")
            return end + 1
        cell_end = self._next_delimiter(line, closing_quote, end)
        if line[closing_quote + 1 : cell_end].strip(" "):
            raise invalid(f"text follows the closing quote of cell {len(self._cells) + 1}", QUOTING_ADVICE)
        self._cells.append("".join(pieces))
        self._quoted = None
        return cell_end + 1

    def _next_delimiter(self, line: str, position: int, end: int) -> int:
        found = line.find(self._delimiter, position, end)
        return end if found < 0 else found


def _end_of(pattern: re.Pattern[str], line: str, position: int) -> int:
    match = pattern.match(line, position)
    return position if match is None else match.end()
