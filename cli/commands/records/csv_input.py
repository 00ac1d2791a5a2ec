"""Makes a record of each row of a CSV file. The value is a JSON object with the header's names."""

import re
from collections.abc import Sequence
from types import MappingProxyType
from typing import Final, NamedTuple

import msgspec

from cli.commands.records.csv_cells import QUOTING_ADVICE, Cell, CellSplitter
from cli.commands.records.csv_types import ColumnSurvey
from kraft.admin.operations.errors import OperationError, invalid, suggestion
from kraft.admin.operations.records.columns import ABSENT, CellType, ColumnTypes, cell_value
from kraft.admin.operations.records.csv_rows import CHANGED, COLUMNS
from kraft.admin.operations.records.producing import RecordDraft
from kraft.admin.operations.safe_text import counted, shortened

CSV_SUFFIXES: Final = (".csv", ".tsv")
_AS_LINES: Final = "or pass --input lines to store each line as it is."
_QUOTED: Final = re.compile(r'"[^"]*"?')
_ROW_NAMES: Final = "column0"
"""DuckDB's name for such a column."""
_EXCEL_DELIMITER: Final = re.compile(r'"?sep=(.)"?\s*', re.IGNORECASE)
_NUMBER_OR_DATE: Final = re.compile(r"[-+]?[0-9][0-9.,:/ TZ+-]*")
_THOUSANDS_OR_FRACTION: Final = re.compile(r"-?[1-9][0-9]{0,2}\.[0-9]{3}")
_LONGEST_QUOTE: Final = 60


class CsvOptions(NamedTuple):
    """The flags and schemas that apply to CSV. `is_guessed` means that only the file's name says CSV.

    A `survey` sees each cell. With `infers_types`, the survey also gives the cells their types.
    """

    flags: RecordDraft
    delimiter: str | None = None
    key_column: str | None = None
    has_integer_keys: bool = False
    types: ColumnTypes = MappingProxyType({})
    is_guessed: bool = False
    survey: ColumnSurvey | None = None
    infers_types: bool = False


class CsvDrafts:
    """Reads one pass over a file. Each method raises OperationError, which concerns the line `row_start`."""

    def __init__(self, options: CsvOptions) -> None:
        self.row_start = 0
        self._options = options
        self._line_number = 0
        self._delimiter = options.delimiter
        self._splitter: CellSplitter | None = None
        self._names: list[str] = []
        """The header. A column without a name must stay empty, unless it is the first."""
        self._with_unclear_points: dict[str, str] = {}
        """The columns with a number like 1.234, which is a thousand where semicolons separate cells."""

    def of_line(self, data: bytes) -> RecordDraft | None:
        """The record of the row that this line completes. The header and empty rows give none."""
        self._line_number += 1
        line_begins_row = self._splitter is None or not self._splitter.is_within_row
        if line_begins_row:
            self.row_start = self._line_number
        line = _decoded(data)
        if self._splitter is None:
            self._splitter = self._splitter_for(line)
        if self._splitter is None:
            return None
        if line_begins_row and self._delimiter is None and re.search("[;\t]", _QUOTED.sub("", line)):
            reason = "the row seems to have several cells, and the header has one column"
            raise invalid(reason, "Delete the lines above the header, or pass --delimiter.")
        row = self._splitter.feed(line)
        if row is None or all(map(_is_blank, row)):
            return None
        if not self._names:
            self._names = self._checked_header(row)
            return None
        return self._draft(row)

    def finish(self) -> None:
        """Check the end of the input."""
        if self._splitter is not None and self._splitter.is_within_row:
            raise invalid("a quote is not closed before the input ends", QUOTING_ADVICE)
        for column, cell in self._with_unclear_points.items():
            if self._options.survey is not None and column in self._options.survey.numeric_columns:
                raise _unclear_point(column, cell)

    def _splitter_for(self, line: str) -> CellSplitter | None:
        """Choose the delimiter by the header's line. None for a line before the header."""
        if not line.strip():
            return None
        if named := _EXCEL_DELIMITER.fullmatch(line):
            self._delimiter = self._delimiter or named[1]
            return None
        if line.startswith(('{"', "[{")) or line.strip() in ("{", "["):
            raise invalid("the input looks like JSON, not like CSV", "Pass --input json, array or whole.")
        unquoted = _QUOTED.sub("_", line)
        self._delimiter = self._delimiter or _delimiter_of(unquoted)
        delimiter = self._delimiter or ","
        has_spaces = delimiter in unquoted and unquoted.count(delimiter) == unquoted.count(f"{delimiter} ")
        return CellSplitter(delimiter, skips_spaces=has_spaces)

    def _checked_header(self, row: Sequence[Cell]) -> list[str]:
        names = _stripped(row)
        options = self._options
        if options.is_guessed:
            _check_is_header(names)
        seen: set[str] = set()
        for name in filter(None, names):
            if name in seen:
                raise invalid(
                    f"the header has the column {_quoted(name)} twice", "Rename one of the columns."
                )
            seen.add(name)
        if options.key_column is not None and options.key_column not in seen:
            listed = shortened(", ".join(filter(None, names)), 200)
            advice = suggestion(options.key_column, seen) or f"Its columns are {listed}."
            raise invalid(f"the header has no column {options.key_column!r} for the key", advice)
        return names

    def _draft(self, row: list[Cell]) -> RecordDraft:
        self._check_shape(row)
        options = self._options
        cells = {name: cell for name, cell in zip(self._names, row, strict=False) if name}
        if self._has_row_names and not _is_blank(row[0]):
            cells = {_ROW_NAMES: row[0]} | cells
        key = options.flags.key
        if options.key_column is not None:
            key = self._key(options.key_column, cells[options.key_column])
            if options.types and options.key_column not in options.types:
                del cells[options.key_column]  # the values' schema has no field for the key
        values = ((name, self._value(name, cell)) for name, cell in cells.items())
        document = {name: value for name, value in values if value is not ABSENT}
        return msgspec.structs.replace(options.flags, key=key, value=msgspec.json.encode(document))

    @property
    def _has_row_names(self) -> bool:
        """Whether the first column has no name, as pandas and R write it."""
        return not self._names[0] and _ROW_NAMES not in self._names

    def _check_shape(self, row: list[Cell]) -> None:
        names = self._names
        if any(names[len(row) :]):
            reason = f"the row has {counted(len(row), 'cell')}, and the header has {len(names)}"
            raise invalid(reason, f"Correct or delete the row, {_AS_LINES}")
        for index, cell in enumerate(row):
            has_name = (index < len(names) and names[index]) or (index == 0 and self._has_row_names)
            if not _is_blank(cell) and not has_name:
                reason = f"cell {index + 1}, {_quoted(cell or '')}, has no name in the header"
                advice = (
                    "Name the column, quote a cell that has the delimiter, or delete lines above the header."
                )
                raise invalid(reason, advice)
        if self._delimiter == "\t" and self._options.is_guessed and any(map(_may_be_two_rows, row)):
            reason = "a cell in quotes has a line break and a tab, and so may be several rows"
            raise invalid(reason, f"If it is one cell, pass --input csv. If not: {QUOTING_ADVICE}")
        if _stripped(row) == names:
            raise invalid("the row repeats the header", f"Delete the row, {_AS_LINES}")

    def _key(self, column: str, cell: Cell) -> bytes | None:
        if cell and self._options.has_integer_keys:
            cell_value(column, cell, CellType.INTEGER)  # only checks
        return cell.encode() if cell else None

    def _value(self, column: str, cell: Cell) -> object:
        options = self._options
        if options.survey is not None:
            options.survey.see(column, cell)
        if options.survey is not None and options.infers_types:
            value = options.survey.value(column, cell)
        else:
            value = cell_value(column, cell, options.types.get(column, CellType.TEXT))
        is_number = isinstance(value, msgspec.Raw)
        has_found_semicolons = self._delimiter == ";" and options.delimiter is None
        if is_number and has_found_semicolons and cell and _THOUSANDS_OR_FRACTION.fullmatch(cell):
            if not options.infers_types:
                raise _unclear_point(column, cell)
            self._with_unclear_points.setdefault(column, cell)  # a later cell may make the column text
        return value


def _unclear_point(column: str, cell: str) -> OperationError:
    return invalid(
        f"column {_quoted(column)} has {cell}, whose point may separate thousands",
        "Save the numbers without such points, or pass --delimiter ';' to read each point as decimal.",
    )


def _decoded(data: bytes) -> str:
    if b"\0" in data:
        raise invalid("the input is not UTF-8 text", "Unpack the file, or save the file as CSV in UTF-8.")
    try:
        return data.decode()
    except UnicodeDecodeError as error:
        reason = f"the byte 0x{data[error.start]:02x} is not UTF-8"
        raise invalid(reason, 'Save the file as UTF-8; Excel calls that "CSV UTF-8".') from None


def _delimiter_of(header: str) -> str | None:
    """The delimiter of a header whose quoted names are removed. None for a single column."""
    if "\t" in header:
        return "\t"
    if "," in header and ";" in header:
        raise invalid("the header has both commas and semicolons", "Pass --delimiter , or --delimiter ';'.")
    return next((delimiter for delimiter in ",;|" if delimiter in header), None)


def _check_is_header(names: list[str]) -> None:
    """Refuse a first row that is data, or that begins an export of `kraft consume`."""
    if tuple(names) in (COLUMNS, ("topic", *COLUMNS), (*COLUMNS, CHANGED)):
        advice = "Export with `kraft consume --output json`, or pass --input csv to store the rows as values."
        raise invalid("the input is a CSV export, which does not keep records exactly", advice)
    for name in filter(_NUMBER_OR_DATE.fullmatch, names):
        advice = f"Add a header, pass --input csv if this row is the header, {_AS_LINES}"
        raise invalid(f"the first row has {_quoted(name)}, and does not look like a header", advice)
    if names[0].startswith(("# ", "//", "```")):
        raise invalid(
            "the line looks like a comment", "Delete the line, or pass --input csv for such a name."
        )


def _stripped(row: Sequence[Cell]) -> list[str]:
    return [(cell or "").strip() for cell in row]


def _may_be_two_rows(cell: Cell) -> bool:
    """Many programs write TSV without quoting. A `"` that begins a cell then encloses nothing."""
    return cell is not None and "\n" in cell and "\t" in cell


def _is_blank(cell: Cell) -> bool:
    return not cell or cell.isspace()


def _quoted(text: str) -> str:
    return repr(shortened(text, _LONGEST_QUOTE))
