"""Prints the results of `kraft sql`."""

from collections import Counter
from collections.abc import Iterator
from enum import StrEnum
from itertools import chain
from typing import TYPE_CHECKING

from cli.frame.invocation import Invocation
from cli.terminal.tables import Cell, Remark, Styled, Table
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.records.csv_rows import HOW_CHANGED, csv_line
from kraft.admin.operations.safe_text import counted

if TYPE_CHECKING:
    import pyarrow as pa


class ResultFormat(StrEnum):
    """The values of `--output`."""

    TABLE = "table"
    JSON = "json"
    YAML = "yaml"
    NAME = "name"
    CSV = "csv"
    PARQUET = "parquet"


class ResultOutput:
    """Writes results on stdout. Raises OperationError if stdout cannot take the format."""

    def __init__(self, session: Invocation, chosen: ResultFormat | None) -> None:
        self._session = session
        self._format = chosen
        self._takes_bytes = hasattr(session.terminal.out, "buffer") and not session.terminal.is_screen
        if chosen is ResultFormat.PARQUET and not self._takes_bytes:
            raise invalid("Parquet cannot be shown on a screen", "Redirect the output: > result.parquet")

    def require_several(self) -> None:
        """Raise OperationError unless several results can follow each other."""
        if self._format is ResultFormat.PARQUET:
            raise invalid("a Parquet file holds one result", "Run one query, or use COPY (query) TO 'file'.")

    def show(self, result: pa.Table) -> None:
        """Write one result."""
        from kraft.iceberg.results import as_documents, as_texts, write_parquet

        out = self._session.terminal.out
        match self._format:
            case ResultFormat.PARQUET:
                write_parquet(result, out.buffer)
            case ResultFormat.CSV:
                lines = self._csv_lines(result)
                if self._takes_bytes:  # in UTF-8 and with the same line ends on every system
                    out.buffer.writelines(map(str.encode, lines))
                else:
                    out.writelines(lines)
            case ResultFormat.JSON | ResultFormat.YAML:
                self._session.show(as_documents(result), list)
            case _:
                self._session.show(None, lambda: [_table(result)], (row[0] for row in as_texts(result)))
        out.flush()

    def _csv_lines(self, result: pa.Table) -> Iterator[str]:
        from kraft.iceberg.results import as_texts

        columns = result.column_names
        changed: Counter[str] = Counter()
        for row in chain([columns], as_texts(result)):
            line = csv_line(columns, row)
            if line.changed:
                changed.update(line.changed)
            yield line.text
        for column, count in changed.items():
            self._session.warn(
                f"the column {column} has {counted(count, 'cell')} changed {HOW_CHANGED}; "
                "COPY (query) TO 'file.csv' keeps the texts"
            )


def _table(result: pa.Table) -> Table:
    from kraft.iceberg.results import as_texts
    from kraft.iceberg.views import is_number

    def cell(text: str | None, is_right_aligned: bool) -> Cell:
        return Styled("NULL", "dim", is_right_aligned) if text is None else Styled(text, "", is_right_aligned)

    are_numbers = [is_number(field.type) for field in result.schema]
    rows = [tuple(map(cell, row, are_numbers, strict=False)) for row in as_texts(result)]
    return Table(result.column_names, rows, Remark("No rows."))
