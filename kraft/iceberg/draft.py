"""The next version of a table. A draft stores new files only, so an abandoned draft changes nothing."""

from __future__ import annotations

from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from kraft.iceberg.data_files import ROW_GROUP_BYTES, DataFiles
from kraft.iceberg.files import Files
from kraft.iceberg.fitting import Fitting
from kraft.iceberg.rows import Rows
from kraft.iceberg.table import Change, Table


class Draft:
    """`data` and `deletes` have the live files, both by the location of the data file."""

    def __init__(self, files: Files, base: Table) -> None:
        self.base = base
        self.stored = DataFiles(files, base)
        self.data, self.deletes = self.stored.data, self.stored.deletes
        self.fitting = Fitting(base.columns())
        self.columns = self.fitting.columns
        self.progress = base.progress
        self.taken_bytes = 0
        self._waiting: list[pa.RecordBatch] = []
        self._waiting_bytes = 0
        self._changed_keys: list[pa.RecordBatch] = []

    def append(self, rows: Rows) -> None:
        """Add rows. In an upsert table, `finish` removes the rows that they replace."""
        if self.progress.has_upserts:
            keyed = pa.record_batch({"key": _row_keys(rows.own), "offset": rows.own["_offset"]})
            self._changed_keys.append(keyed.drop_null())
            self.taken_bytes += keyed.nbytes
        if rows.is_deletion:
            return
        batch = self.fitting.as_batch(rows)
        if self._waiting and not self._waiting[0].schema.equals(self.columns.schema):
            self._store_waiting()
        self._waiting.append(batch)
        self._waiting_bytes += batch.nbytes
        self.taken_bytes += batch.nbytes
        if self._waiting_bytes >= ROW_GROUP_BYTES:
            self._store_waiting()

    def finish(self, *, is_merge: bool = False) -> Change:
        """Store the remaining rows, and apply the upserts."""
        self._store_waiting()
        self._remove_replaced()
        progress = self.progress.counting(self.fitting.bad_records)
        return self.stored.change(self.columns, progress, is_merge=is_merge)

    def _remove_replaced(self) -> None:
        """Delete each row whose key has a later record in this draft, be the row old or new."""
        if not any(map(len, self._changed_keys)):
            return
        changes = pa.Table.from_batches(self._changed_keys)
        latest = changes.group_by("key", use_threads=False).aggregate([("offset", "max")])
        keys, offsets = latest["key"].combine_chunks(), latest["offset_max"].combine_chunks()
        self._changed_keys = []

        def is_replaced(batch: pa.RecordBatch) -> pa.Array:
            return pc.less(batch["_offset"], offsets.take(pc.index_in(_row_keys(batch), keys)))

        for path in list(self.data):
            self.stored.remove_rows(path, ["_kafka_partition", "_key", "_offset"], is_replaced)

    def _store_waiting(self) -> None:
        waiting, self._waiting, self._waiting_bytes = self._waiting, [], 0
        if waiting:
            self.stored.store_rows(waiting, waiting[0].schema)


def _row_keys(columns: Any) -> pa.Array:
    """The partition and the key in one value, which is null without a key."""
    partitions = columns["_kafka_partition"].cast(pa.string()).cast(pa.binary())
    return pc.binary_join_element_wise(partitions, columns["_key"], b":")
