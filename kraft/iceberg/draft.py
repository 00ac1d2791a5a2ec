"""The next version of a table. A draft stores new files only, so an abandoned draft changes nothing."""

from typing import Final

import pyarrow as pa
import pyarrow.compute as pc
from msgspec.structs import replace

from kraft.iceberg.data_files import ROW_GROUP_BYTES, DataFiles, NewFile
from kraft.iceberg.debezium import CAPTURED, Events, event_times, has_unopened_events
from kraft.iceberg.files import Files
from kraft.iceberg.fitting import Fitting
from kraft.iceberg.rows import Rows
from kraft.iceberg.table import Change, Table
from kraft.iceberg.upserts.applying import Upserts, remove_truncated, without_settled_warnings
from kraft.iceberg.upserts.identity import KeyDecoder
from kraft.iceberg.upserts.source import Doubt, Source, Truncation
from kraft.iceberg.upserts.unchanged import with_placeholders_named

_GROWTH: Final = 7
"""The records of a full round of upserts, for each stored row."""


class Draft:
    """`data` and `deletes` have the live files, both by the location of the data file."""

    def __init__(self, files: Files, base: Table, *, is_temporary: bool = False) -> None:
        self.base = base
        self.stored = DataFiles(files, base, is_temporary=is_temporary)
        self.data = self.stored.data
        self.deletes = self.stored.deletes
        self.fitting = Fitting(base.columns())
        self.columns = self.fitting.columns
        self.progress = base.progress
        self._files = files
        self._taken_bytes = 0
        self._taken_records = 0
        self._earlier_rows = sum(file.record_count for file in self.data.values())
        self._file: NewFile | None = None
        self._waiting: list[pa.RecordBatch] = []
        self._waiting_bytes = 0
        self._upserts: Upserts | None = None
        self._has_events = False

    @property
    def source(self) -> Source:
        """The part of the progress that upserts keep."""
        return self.progress.source

    @source.setter
    def source(self, source: Source) -> None:
        self.progress = replace(self.progress, source=source)

    def is_full(self, limit: int) -> bool:
        """Whether to commit although more records wait. An append table commits after `limit` bytes of rows.

        Each commit of an upsert table reads all stored keys. Its rounds therefore grow with the table, which
        keeps the cost of a first load linear. Debezium's events in several partitions are read to the end,
        because an event may depend on an earlier event in another partition.
        """
        if self._taken_bytes < limit or (self._has_events and len(self.progress.positions) > 1):
            return False
        return not self.progress.has_upserts or self._taken_records >= _GROWTH * self._earlier_rows

    def note_decoding(self, *, opens_envelopes: bool) -> None:
        """Before reading, record a warning if the stored rows were decoded with the other setting."""
        if self.data and opens_envelopes != self.source.has_decoded_keys:
            if not opens_envelopes or has_unopened_events(self.columns.schema.names):
                self._doubt_earlier_rows(Doubt.SWITCHED)
            self.source = replace(self.source, has_decoded_keys=False)

    def append(self, rows: Rows, keys: KeyDecoder | None = None) -> None:
        """Add rows, with `keys` if they are Debezium's. `finish` removes the rows that upserts replace."""
        self._taken_records += len(rows.stored)
        self._has_events = keys is not None
        if self.progress.has_upserts and self._upserts is None:
            self._upserts = Upserts(self._files, self.stored, keys)
        if rows.events is not None and keys is not None:
            self._note(rows.events, _records_of(rows), keys)
        if not rows.is_deletion:
            batch = self.fitting.as_batch(rows)
            self._add(with_placeholders_named(batch) if self._has_events else batch)
        elif self._upserts is not None:
            self._upserts.add_deletions(records := _records_of(rows))
            self._taken_bytes += records.nbytes

    def finish(self, *, is_merge: bool = False) -> Change:
        """Store the remaining rows, and apply the upserts."""
        self._store_file()
        upserts = self._upserts
        self._upserts = None
        if upserts is not None:
            if self._has_events and not self.source.has_decoded_keys:
                self._note_old_types()
            source = upserts.apply(self.progress, self.columns.schema, self._add)
            self._store_file()
            self.source = without_settled_warnings(self.stored, remove_truncated(self.stored, source))
        progress = self.progress.counting(self.fitting.bad_records)
        return self.stored.change(self.columns, progress, is_merge=is_merge)

    def _note(self, events: Events, records: pa.RecordBatch, keys: KeyDecoder) -> None:
        times = event_times(records)
        if events.is_truncation:
            truncation = Truncation(records["_offset"][-1].as_py(), times[-1].as_py())
            self.source = self.source.with_truncation(records["_kafka_partition"][0].as_py(), truncation)
        if events.warning is not None:
            self.source = self.source.with_doubt(events.warning, pc.max(times).as_py())
        if events.layout is not None:
            for row in (0, -1):  # a new primary key need not change the value's schema
                layout = events.layout._replace(key=keys.column_names(records["_key"][row].as_py()))
                self.source = self.source.with_layout(layout, times[row].as_py())

    def _note_old_types(self) -> None:
        """Older releases stored some of Debezium's types undecoded. Such a field now gets a second column."""
        families = self.columns.by_field(self.columns.of_values()).values()
        if self._earlier_rows and any(len(columns) > 1 for columns in families):
            self._doubt_earlier_rows(Doubt.OLD_TYPES)

    def _doubt_earlier_rows(self, doubt: Doubt) -> None:
        column = self.columns.schema.field("_timestamp")
        bounds = filter(None, (self.stored.bounds(entry.data_file, column) for entry in self.base.entries()))
        self.source = self.source.with_doubt(doubt, max((last for _, last in bounds), default=0))

    def _add(self, batch: pa.RecordBatch) -> None:
        if self._file is not None and (self._file.is_large or not self._file.schema.equals(batch.schema)):
            self._store_file()
        if self._file is None:
            self._file = self.stored.new_file(batch.schema)
        self._waiting.append(batch)
        self._waiting_bytes += batch.nbytes
        self._taken_bytes += batch.nbytes
        if self._waiting_bytes >= ROW_GROUP_BYTES:
            self._write_waiting(self._file)

    def _write_waiting(self, file: NewFile) -> None:
        waiting = self._waiting
        self._waiting = []
        self._waiting_bytes = 0
        if any(map(len, waiting)):
            if self._upserts is not None:
                self._upserts.add_rows(waiting, file.rows)
            file.write(pa.Table.from_batches(waiting))

    def _store_file(self) -> None:
        file = self._file
        self._file = None
        if file is not None:
            self._write_waiting(file)
            path = self.stored.add(file)
            if path is not None and self._upserts is not None:
                self._upserts.end_file(path)


def _records_of(rows: Rows) -> pa.RecordBatch:
    """The columns that identify and order the records."""
    columns = {name: rows.own[name] for name in ("_key", "_kafka_partition", "_offset", "_timestamp")}
    if rows.events is not None:
        columns[CAPTURED] = rows.events.captured
    return pa.record_batch(columns)
