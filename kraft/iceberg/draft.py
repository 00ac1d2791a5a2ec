"""The next version of a table. A draft stores new files only, so an abandoned draft changes nothing."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from pyiceberg.manifest import DataFile, DataFileContent, FileFormat
from pyiceberg.typedef import Record

from kafkawire.private.iceberg import location_of
from kraft.iceberg.columns import as_batch, field_id, with_id
from kraft.iceberg.files import Files, RangeFile, read_whole, store_new
from kraft.iceberg.rows import Rows
from kraft.iceberg.table import PATH_ID, POSITION_ID, Change, Table, deleted_from
from kraft.sdk.arrow.raw_columns import row_numbers

ROW_GROUP_BYTES: Final = 16 << 20
"""Bytes of rows in memory at which they are encoded."""
SMALL_TABLE_BYTES: Final = 32 << 20
_EXACT_IN_DOUBLE: Final = 2**53
_CELLS_AT_ONCE: Final = 2_000_000
"""Rows times fields that a merge converts at once. Each null of a later column takes memory too."""
_BOUNDED: Final = {"_kafka_partition": 4, "_offset": 8, "_timestamp": 8}
"""The columns whose bounds the manifests have, with the bytes of a bound."""
_DELETES: Final = pa.schema(
    [
        with_id("file_path", pa.string(), PATH_ID, nullable=False),
        with_id("pos", pa.int64(), POSITION_ID, nullable=False),
    ]
)


class Draft:
    """`data` and `deletes` have the live files, both by the location of the data file."""

    def __init__(self, files: Files, base: Table) -> None:
        self.base = base
        self.columns = base.columns()
        self.columns.may_become_double = self._may_become_double
        self.progress = base.progress
        self.data: dict[str, DataFile] = {}
        self.deletes: dict[str, DataFile] = {}
        self.taken_bytes = 0
        self._files = files
        self._waiting: list[pa.RecordBatch] = []
        self._waiting_bytes = 0
        self._changed_keys: list[pa.RecordBatch] = []
        self._bad_records = 0
        for entry in base.entries():
            if (file := entry.data_file).content == DataFileContent.DATA:
                self.data[file.file_path] = file
            else:
                self.deletes[deleted_from(file)] = file

    def append(self, rows: Rows) -> None:
        """Add rows. In an upsert table, `finish` removes the rows that they replace."""
        columns, count = dict(rows.own), len(rows.stored)
        if self.progress.has_upserts:
            keyed = pa.record_batch({"key": _row_keys(rows.own), "offset": columns["_offset"]})
            self._changed_keys.append(keyed.drop_null())
            self.taken_bytes += keyed.nbytes
        if rows.is_deletion:
            return
        if rows.values is not None:
            placed, left_out = self.columns.place(rows.values)
            columns |= placed
            if left_out:
                is_cut = pa.repeat(False, count)
                for values in left_out:
                    is_cut = pc.or_(is_cut, values.is_valid())
                reason = "the table has no room for further columns, or a name is unfit for a column"
                columns["_error"] = pc.if_else(is_cut, reason, pa.scalar(None, pa.string()))
        if "_error" in columns:
            columns["_value"] = pc.if_else(columns["_error"].is_valid(), rows.stored, None)
            self._bad_records += count - columns["_error"].null_count
        if self._waiting and not self._waiting[0].schema.equals(self.columns.schema):
            self._store_waiting()
        self._waiting.append(batch := as_batch(columns, self.columns.schema, count))
        self._waiting_bytes += batch.nbytes
        self.taken_bytes += batch.nbytes
        if self._waiting_bytes >= ROW_GROUP_BYTES:
            self._store_waiting()

    def finish(self, *, is_merge: bool = False) -> Change:
        """Store the remaining rows, and apply the upserts."""
        self._store_waiting()
        if self.columns.has_replaced_field:
            self.rewrite(list(self.data))
        self._remove_replaced()
        before = {entry.data_file.file_path for entry in self.base.entries()}
        live = {file.file_path: file for file in (*self.data.values(), *self.deletes.values())}
        added = [file for path, file in live.items() if path not in before]
        removed = frozenset(before - live.keys())
        only_adds = not removed and all(file.content == DataFileContent.DATA for file in added)
        operation = "replace" if is_merge else "append" if only_adds else "overwrite"
        progress = self.progress.counting(self._bad_records)
        return Change(self.columns, progress, added, removed, operation)

    def bounds(self, file: DataFile, column: str) -> tuple[int, int] | None:
        """The least and the greatest value of one of the bounded columns, or None if all are null."""
        number = field_id(self.columns.schema.field(column))
        if number not in file.lower_bounds:
            return None
        least, most = (it[number] for it in (file.lower_bounds, file.upper_bounds))
        return int.from_bytes(least, "little", signed=True), int.from_bytes(most, "little", signed=True)

    def remove_rows(self, path: str, columns: list[str], is_removed: Callable[[Any], pa.Array]) -> None:
        """Delete the rows of a data file that a test of some columns selects."""
        file, found, start = self.data[path], [self._deleted(path)], 0
        for batch in self._batches(path, columns):
            chosen = is_removed(batch).fill_null(False)
            found.append(pc.add(pc.indices_nonzero(chosen).cast(pa.int64()), start))
            start += len(batch)
        positions = pa.concat_arrays(found).unique().sort()
        if len(positions) == file.record_count:
            self._drop(path)
        elif len(positions) > len(found[0]):
            rows = pa.table([pa.repeat(path, len(positions)), positions], schema=_DELETES)
            pq.write_table(rows, sink := pa.BufferOutputStream(), compression="zstd", store_schema=False)
            bounds = {PATH_ID: path.encode()}
            self.deletes[path] = self._store(
                sink, DataFileContent.POSITION_DELETES, len(rows), bounds, bounds
            )

    def rewrite(self, paths: Sequence[str]) -> None:
        """Replace data files by one file without their deleted rows."""

        most_rows = _CELLS_AT_ONCE // self.columns.last_id

        def live_rows() -> Iterator[pa.RecordBatch]:
            for path in paths:
                deleted, start = self._deleted(path), 0
                for batch in self._batches(path, None, most_rows):
                    columns = dict(zip(batch.schema.names, batch.columns, strict=True))
                    rows = as_batch(columns, self.columns.schema, len(batch))
                    if len(deleted):
                        rows = rows.filter(
                            pc.invert(pc.is_in(pc.add(row_numbers(len(rows)), start), deleted))
                        )
                    start += len(batch)
                    yield rows

        self._store_rows(live_rows(), self.columns.schema)
        for path in paths:
            self._drop(path)

    def _may_become_double(self, name: str) -> bool:
        """Whether the table is small, and a double holds each whole number of the fields with this name."""
        self._store_waiting()
        if sum(file.file_size_in_bytes for file in self.data.values()) > SMALL_TABLE_BYTES:
            return False
        for path in self.data:
            footer = self._open(path).metadata
            groups = map(footer.row_group, range(footer.num_row_groups))
            for column in (group.column(at) for group in groups for at in range(group.num_columns)):
                is_named = column.physical_type == "INT64" and f".{column.path_in_schema}".endswith(
                    f".{name}"
                )
                found = column.statistics if is_named else None
                if found and found.has_min_max and max(-found.min_raw, found.max_raw) > _EXACT_IN_DOUBLE:
                    return False
        return True

    def _drop(self, path: str) -> None:
        del self.data[path]
        self.deletes.pop(path, None)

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
            self.remove_rows(path, ["_kafka_partition", "_key", "_offset"], is_replaced)

    def _open(self, path: str) -> pq.ParquetFile:
        name, is_small = self.base.name_in_folder(path), self.data[path].file_size_in_bytes < 1 << 20
        source = pa.BufferReader(read_whole(self._files, name)) if is_small else RangeFile(self._files, name)
        return pq.ParquetFile(source, pre_buffer=False)

    def _batches(
        self, path: str, columns: list[str] | None, most_rows: int | None = None
    ) -> Iterator[pa.RecordBatch]:
        file = self._open(path)
        for group in range(file.num_row_groups):
            yield from file.read_row_group(group, columns, use_threads=False).to_batches(most_rows)

    def _deleted(self, path: str) -> pa.Array:
        if path not in self.deletes:
            return pa.array([], pa.int64())
        data = read_whole(self._files, self.base.name_in_folder(self.deletes[path].file_path))
        return pq.ParquetFile(pa.BufferReader(data)).read(["pos"], use_threads=False)["pos"].combine_chunks()

    def _store_waiting(self) -> None:
        waiting, self._waiting, self._waiting_bytes = self._waiting, [], 0
        if waiting:
            self._store_rows(waiting, waiting[0].schema)

    def _store_rows(self, batches: Iterable[pa.RecordBatch], schema: pa.Schema) -> None:
        sink, count = pa.BufferOutputStream(), 0
        extremes: dict[str, list[int]] = {name: [] for name in _BOUNDED}
        options = {"compression": "zstd", "store_decimal_as_integer": True, "store_schema": False}
        with pq.ParquetWriter(sink, schema, **options) as writer:
            for group in _row_groups(batches):
                writer.write_table(group)
                count += len(group)
                for name, found in extremes.items():
                    least_and_most = pc.min_max(group[name].cast(pa.int64())).as_py().values()
                    found += [value for value in least_and_most if value is not None]
        lower, upper = (
            {
                field_id(schema.field(name)): choose(found).to_bytes(_BOUNDED[name], "little", signed=True)
                for name, found in extremes.items()
                if found
            }
            for choose in (min, max)
        )
        if count:
            file = self._store(sink, DataFileContent.DATA, count, lower, upper)
            self.data[file.file_path] = file

    def _store(
        self,
        sink: Any,
        content: DataFileContent,
        count: int,
        lower: dict[int, bytes],
        upper: dict[int, bytes],
    ) -> DataFile:
        data = sink.getvalue().to_pybytes()
        name = store_new(self._files, self.base.version + 1, "parquet", data)
        return DataFile.from_args(
            content=content,
            file_path=f"{location_of(self.base.folder)}/{name}",
            file_format=FileFormat.PARQUET,
            partition=Record(),
            record_count=count,
            file_size_in_bytes=len(data),
            lower_bounds=lower,
            upper_bounds=upper,
        )


def _row_groups(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.Table]:
    group, size = [], 0
    for batch in filter(len, batches):
        group.append(batch)
        size += batch.nbytes
        if size >= ROW_GROUP_BYTES:
            yield pa.Table.from_batches(group)
            group, size = [], 0
    if group:
        yield pa.Table.from_batches(group)


def _row_keys(columns: Any) -> pa.Array:
    """The partition and the key in one value, which is null without a key."""
    partitions = columns["_kafka_partition"].cast(pa.string()).cast(pa.binary())
    return pc.binary_join_element_wise(partitions, columns["_key"], b":")
