"""Fits decoded rows into the columns of a draft, and changes the types of stored columns."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

from kraft.iceberg.columns import as_batch
from kraft.iceberg.data_files import DataFiles
from kraft.iceberg.rows import Rows

SMALL_TABLE_BYTES: Final = 32 << 20
_EXACT_IN_DOUBLE: Final = 2**53


class Fitting:
    """`store_waiting` moves the rows that the draft has in memory into `stored`."""

    def __init__(self, stored: DataFiles, store_waiting: Callable[[], None]) -> None:
        self.columns = stored.base.columns()
        self.columns.may_become_double = self._may_become_double
        self.bad_records = 0
        self._stored = stored
        self._store_waiting = store_waiting

    def as_batch(self, rows: Rows) -> pa.RecordBatch:
        """The rows with all columns of the table, whose schema grows as they need."""
        columns, count = dict(rows.own), len(rows.stored)
        if rows.values is not None:
            placed, left_out = self.columns.place(rows.values)
            columns |= placed
            if left_out:
                has_dropped_fields = pa.repeat(False, count)
                for values in left_out:
                    has_dropped_fields = pc.or_(has_dropped_fields, values.is_valid())
                reason = "the table has no room for further columns, or a name is unfit for a column"
                columns["_error"] = pc.if_else(has_dropped_fields, reason, pa.scalar(None, pa.string()))
        if "_error" in columns:
            columns["_value"] = pc.if_else(columns["_error"].is_valid(), rows.stored, None)
            self.bad_records += count - columns["_error"].null_count
        return as_batch(columns, self.columns.schema, count)

    def finish(self) -> None:
        """Rewrite the files whose columns were replaced."""
        if self.columns.has_replaced_field:
            self._stored.rewrite(list(self._stored.data), self.columns)

    def _may_become_double(self, name: str) -> bool:
        """Whether the table is small, and a double holds each whole number of the fields with this name."""
        self._store_waiting()
        if sum(file.file_size_in_bytes for file in self._stored.data.values()) > SMALL_TABLE_BYTES:
            return False
        for path in self._stored.data:
            footer = self._stored.open(path).metadata
            groups = map(footer.row_group, range(footer.num_row_groups))
            for column in (group.column(at) for group in groups for at in range(group.num_columns)):
                is_named = column.physical_type == "INT64" and f".{column.path_in_schema}".endswith(
                    f".{name}"
                )
                found = column.statistics if is_named else None
                if found and found.has_min_max and max(-found.min_raw, found.max_raw) > _EXACT_IN_DOUBLE:
                    return False
        return True
