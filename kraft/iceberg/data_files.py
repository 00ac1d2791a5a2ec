"""Writes and reads the Parquet files of a draft: data files, and their files of position deletes."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

from kafkawire.private.iceberg import location_of
from kraft.iceberg.arrow_types import as_batch, field_id, with_id
from kraft.iceberg.columns import Columns
from kraft.iceberg.files import Files, MissingFileError, RangeFile, read_whole, store_new
from kraft.iceberg.statistics import Statistics, count_nans, statistics_of
from kraft.iceberg.table import (
    PATH_ID,
    POSITION_ID,
    Change,
    FileContent,
    FileDescription,
    Progress,
    Table,
    WrittenFile,
    deleted_from,
)
from kraft.sdk.arrow.raw_columns import row_numbers

ROW_GROUP_BYTES: Final = 16 << 20
"""Bytes of rows in memory at which they are encoded."""
LARGE_FILE: Final = 32 << 20
"""Bytes at which a draft begins another file. Files of this size are not merged."""
_COMPACT: Final = {"compression": "zstd", "write_page_checksum": True}
_FAST: Final = {"compression": "none", "dictionary_pagesize_limit": 64 << 10}
"""The encoding of a query's temporary files, which takes a third of the time."""
_CELLS_AT_ONCE: Final = 2_000_000
"""Rows times fields that a merge converts at once. Each null of a later column takes memory too."""
_DELETES: Final = pa.schema(
    [
        with_id("file_path", pa.string(), PATH_ID, nullable=False),
        with_id("pos", pa.int64(), POSITION_ID, nullable=False),
    ]
)


class NewFile:
    """A data file that grows by row groups."""

    def __init__(self, schema: pa.Schema, encoding: Mapping[str, object]) -> None:
        self.schema = schema
        self.rows = 0
        self._nans: Counter[int] = Counter()
        self._sink = pa.BufferOutputStream()
        self._writer = pq.ParquetWriter(
            self._sink, schema, store_decimal_as_integer=True, store_schema=False, **encoding
        )

    @property
    def is_large(self) -> bool:
        return bool(self._sink.tell() >= LARGE_FILE)

    def write(self, group: pa.Table) -> None:
        """Add a row group."""
        self._writer.write_table(group)
        self.rows += len(group)
        self._nans += count_nans(self.schema, group.columns)

    def finish(self) -> tuple[pa.Buffer, Statistics]:
        """The file's bytes, and the statistics of its columns."""
        self._writer.close()
        data = self._sink.getvalue()
        return data, statistics_of(pq.read_metadata(pa.BufferReader(data)), self.schema, self._nans)


def check_pages(name: str, data: bytes) -> None:
    """Verify the page checksums that a Parquet file has from 0.17.0 on. Raises MissingFileError."""
    try:
        file = pq.ParquetFile(pa.BufferReader(data), page_checksum_verification=True)
        for group in range(file.num_row_groups):
            file.read_row_group(group, use_threads=False)
    except (OSError, pa.ArrowException) as error:
        raise MissingFileError(f"{name} is damaged: {str(error).strip().splitlines()[0]}") from None


class DataFiles:
    """`data` and `deletes` have the live files, both by the location of the data file."""

    def __init__(self, files: Files, base: Table, *, is_temporary: bool = False) -> None:
        self._encoding = _FAST if is_temporary else _COMPACT
        self.base = base
        self.data: dict[str, FileDescription] = {}
        self.deletes: dict[str, FileDescription] = {}
        self._files = files
        for entry in base.entries():
            file = entry.data_file
            if FileContent(file.content) is FileContent.DATA:
                self.data[file.file_path] = file
            else:
                self.deletes[deleted_from(file)] = file

    def change(self, columns: Columns, progress: Progress, *, is_merge: bool) -> Change:
        """The difference between the base version and these files."""
        before = {entry.data_file.file_path for entry in self.base.entries()}
        live = {file.file_path: file for file in (*self.data.values(), *self.deletes.values())}
        added = [file for path, file in live.items() if path not in before]
        removed = frozenset(before - live.keys())
        return Change(columns, progress, added, removed, is_merge)

    def bounds(self, file: FileDescription, column: pa.Field) -> tuple[int, int] | None:
        """The least and the greatest value of `_offset` or `_timestamp`, or None if all are null."""
        number = field_id(column)
        if number not in file.lower_bounds:
            return None
        least, most = (bounds[number] for bounds in (file.lower_bounds, file.upper_bounds))
        return int.from_bytes(least, "little", signed=True), int.from_bytes(most, "little", signed=True)

    def remove_rows(self, path: str, columns: list[str], is_removed: Callable[[Any], pa.Array]) -> None:
        """Delete the rows of a data file that a test of some columns selects."""
        found = []
        start = 0
        for batch in self.batches(path, columns):
            chosen = is_removed(batch).fill_null(False)
            found.append(pc.add(pc.indices_nonzero(chosen).cast(pa.int64()), start))
            start += len(batch)
        self.remove_positions(path, pa.concat_arrays(found))

    def remove_positions(self, path: str, removed: pa.Array) -> None:
        """Delete rows of a data file by their positions, which may be deleted already."""
        deleted = self.deleted(path)
        positions = pa.concat_arrays([deleted, removed]).unique().sort()
        if len(positions) == self.data[path].record_count:
            self._drop(path)
        elif len(positions) > len(deleted):
            rows = pa.table([pa.repeat(path, len(positions)), positions], schema=_DELETES)
            sink = pa.BufferOutputStream()
            pq.write_table(rows, sink, store_schema=False, **self._encoding)
            data = sink.getvalue()
            statistics = statistics_of(pq.read_metadata(pa.BufferReader(data)), _DELETES, {})
            statistics["lower_bounds"][PATH_ID] = path.encode()
            statistics["upper_bounds"][PATH_ID] = path.encode()
            self.deletes[path] = self._store(data, FileContent.POSITION_DELETES, len(rows), statistics)

    def rewrite(self, paths: Sequence[str], columns: Columns) -> None:
        """Replace data files by one file without their deleted rows."""

        most_rows = _CELLS_AT_ONCE // columns.last_id

        def live_rows() -> Iterator[pa.RecordBatch]:
            for path in paths:
                deleted = self.deleted(path)
                start = 0
                for batch in self.batches(path, None, most_rows):
                    values = dict(zip(batch.schema.names, batch.columns, strict=True))
                    rows = as_batch(values, columns.schema, len(batch))
                    if len(deleted):
                        rows = rows.filter(
                            pc.invert(pc.is_in(pc.add(row_numbers(len(rows)), start), deleted))
                        )
                    start += len(batch)
                    yield rows

        self.store_rows(live_rows(), columns.schema)
        for path in paths:
            self._drop(path)

    def _drop(self, path: str) -> None:
        del self.data[path]
        self.deletes.pop(path, None)

    def open(self, path: str) -> pq.ParquetFile:
        """A live data file."""
        name = self.base.name_in_folder(path)
        is_small = self.data[path].file_size_in_bytes < 1 << 20
        source = pa.BufferReader(read_whole(self._files, name)) if is_small else RangeFile(self._files, name)
        return pq.ParquetFile(source, pre_buffer=False)

    def batches(
        self, path: str, columns: list[str] | None, most_rows: int | None = None
    ) -> Iterator[pa.RecordBatch]:
        """Some or all columns of a data file, including its deleted rows."""
        file = self.open(path)
        for group in range(file.num_row_groups):
            yield from file.read_row_group(group, columns, use_threads=False).to_batches(most_rows)

    def deleted(self, path: str) -> pa.Array:
        """The positions of the deleted rows of a data file."""
        if path not in self.deletes:
            return pa.array([], pa.int64())
        data = read_whole(self._files, self.base.name_in_folder(self.deletes[path].file_path))
        return pq.ParquetFile(pa.BufferReader(data)).read(["pos"], use_threads=False)["pos"].combine_chunks()

    def store_rows(self, batches: Iterable[pa.RecordBatch], schema: pa.Schema) -> None:
        """Add a data file, unless there are no rows."""
        file = self.new_file(schema)
        for group in _row_groups(batches):
            file.write(group)
        self.add(file)

    def new_file(self, schema: pa.Schema) -> NewFile:
        """A data file in memory, for `add`."""
        return NewFile(schema, self._encoding)

    def add(self, new: NewFile) -> str | None:
        """Store a data file and return its location, unless there are no rows."""
        data, statistics = new.finish()
        if not new.rows:
            return None
        file = self._store(data, FileContent.DATA, new.rows, statistics)
        self.data[file.file_path] = file
        return file.file_path

    def _store(
        self, data: pa.Buffer, content: FileContent, count: int, statistics: Statistics
    ) -> FileDescription:
        name = store_new(self._files, self.base.version + 1, "parquet", data.to_pybytes())
        return WrittenFile(
            content=content,
            file_path=f"{location_of(self.base.folder)}/{name}",
            record_count=count,
            file_size_in_bytes=len(data),
            **statistics,
        )


def _row_groups(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.Table]:
    group = []
    size = 0
    for batch in filter(len, batches):
        group.append(batch)
        size += batch.nbytes
        if size >= ROW_GROUP_BYTES:
            yield pa.Table.from_batches(group)
            group = []
            size = 0
    if group:
        yield pa.Table.from_batches(group)
