"""Fits decoded rows into the columns of a draft, and marks the rows that are incomplete."""

import pyarrow as pa
import pyarrow.compute as pc

from kraft.iceberg.arrow_types import as_batch
from kraft.iceberg.columns import Columns
from kraft.iceberg.leftovers import as_json_texts
from kraft.iceberg.rows import Rows


class Fitting:
    """`bad_records` counts the rows that have an error."""

    def __init__(self, columns: Columns) -> None:
        self.columns = columns
        self.bad_records = 0

    def as_batch(self, rows: Rows) -> pa.RecordBatch:
        """The rows with all columns of the table, whose schema grows as they need."""
        columns = dict(rows.own)
        count = len(rows.stored)
        if rows.values is not None:
            placed, leftovers = self.columns.place(rows.values, is_plain_json=rows.is_plain_json)
            columns |= placed
            if leftovers:
                rest = self.columns.rest_column()
                no_errors = pa.nulls(count, pa.string())
                columns[rest] = as_json_texts(leftovers, count)
                reason = f"some values fit no column, and are kept as JSON in {rest}"
                errors = pc.if_else(columns[rest].is_valid(), reason, no_errors)
                columns["_error"] = pc.coalesce(columns.get("_error", no_errors), errors)
        if "_error" in columns:
            columns["_value"] = pc.if_else(columns["_error"].is_valid(), rows.stored, None)
            self.bad_records += count - columns["_error"].null_count
        return as_batch(columns, self.columns.schema, count)
