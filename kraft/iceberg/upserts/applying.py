"""Applies the changes of one draft: deletes replaced and truncated rows, and completes partial updates."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from functools import partial, reduce
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from msgspec.structs import replace

from kraft.iceberg.data_files import ROW_GROUP_BYTES, DataFiles
from kraft.iceberg.debezium import CAPTURED, capture_times, event_times, old_keys
from kraft.iceberg.files import Files, MissingFileError, read_whole, store_new
from kraft.iceberg.table import Progress
from kraft.iceberg.upserts.identity import KeyDecoder
from kraft.iceberg.upserts.source import DELETIONS_MICROSECONDS, Deletions, Doubt, Source, Truncation
from kraft.iceberg.upserts.unchanged import Completion, lacking_columns
from kraft.iceberg.upserts.versions import DELETION, EVENT_VERSIONS, PLACES_PER_FILE, PLAIN_VERSIONS, Versions
from kraft.sdk.arrow.raw_columns import row_numbers

_ORDER: Final = ["_kafka_partition", "_offset", "_timestamp", CAPTURED]
_NEVER: Final = 2**63


class Upserts:
    """The changes of one draft. With `keys` they are Debezium's events, and otherwise compaction's."""

    def __init__(self, files: Files, stored: DataFiles, keys: KeyDecoder | None) -> None:
        self._files = files
        self._stored = stored
        self._keys = keys
        self._paths = list(stored.data)
        """The data files by their numbers: first the earlier files, and then those of the draft."""
        self._earlier_files = len(self._paths)
        self._salt = stored.base.progress.source.deletions.salt or stored.base.folder
        self._versions = Versions(self._salt, are_events=keys is not None)
        self._deletions: list[pa.RecordBatch] = []
        self._deletion_bytes = 0
        self._has_deletions = False
        self._has_placeholders = False

    def add_rows(self, batches: Sequence[pa.RecordBatch], position: int) -> None:
        """Note rows of the next data file. Decoded keys are too costly to be read a second time."""
        add = self._versions.announce if self._keys is None else self._versions.add_new
        add(self._from_place(len(self._paths) * PLACES_PER_FILE + position, batches, ()))

    def end_file(self, path: str) -> None:
        """Note the location of the file that has the latest rows."""
        self._paths.append(path)

    def add_deletions(self, records: pa.RecordBatch) -> None:
        """Note records that delete their keys."""
        self._deletions.append(self._as_versions(records, pa.repeat(DELETION, len(records))))
        self._deletion_bytes += records.nbytes
        self._has_deletions = True
        if self._deletion_bytes >= ROW_GROUP_BYTES:
            self._versions.add_new(self._deletions)
            self._deletions = []
            self._deletion_bytes = 0

    def apply(
        self, progress: Progress, schema: pa.Schema, add_row: Callable[[pa.RecordBatch], None]
    ) -> Source:
        """Delete the replaced rows. Completed rows go to `add_row`. Returns the new state of the source."""
        source = progress.source
        with closing(self._versions) as versions:
            versions.add_new(self._deletions)
            earlier = self._read(range(self._earlier_files))
            if self._keys is not None and not source.has_decoded_keys:
                versions.add_new(earlier)
            elif self._earlier_files:
                versions.add_stored(earlier)
            if self._keys is None:
                versions.add_announced(self._read(range(self._earlier_files, len(self._paths))))
            elif len(progress.positions) > 1:
                source = self._with_recent_deletions(source)
            versions.choose_winners()
            source = self._checked_order(source)
            if self._has_placeholders:
                source = replace(source, borrowed=max(source.borrowed, versions.find_donors() or 0))
                source = replace(source, lacks_values=True)  # until `without_settled_warnings` has looked
                for rows in Completion(self._stored, self._paths, schema).rows(versions.donors()):
                    add_row(rows)
            for file, positions in versions.replaced():
                self._stored.remove_positions(self._paths[file], positions)
        return replace(source, has_decoded_keys=self._keys is not None)

    def _with_recent_deletions(self, source: Source) -> Source:
        """Let earlier deletions compete too: a row may arrive after its deletion in another partition."""
        deletions = source.deletions
        if deletions.file:
            try:
                file = pq.ParquetFile(pa.BufferReader(read_whole(self._files, deletions.file)))
            except MissingFileError:  # an older release has deleted a file that it does not know
                deletions = deletions.all_forgotten()
            else:
                self._versions.add_deletions(file.read(use_threads=False))
        first = self._versions.first_new_row()
        if first is not None and 0 < first < deletions.forgotten:
            source = source.with_doubt(Doubt.UNORDERED, deletions.forgotten)
        if self._has_deletions:
            recent, newest, forgotten = self._versions.recent_deletions()
            pq.write_table(recent, sink := pa.BufferOutputStream(), compression="zstd")
            name = store_new(
                self._files, self._stored.base.version + 1, "parquet", sink.getvalue().to_pybytes()
            )
            deletions = Deletions(name, newest, max(forgotten, deletions.forgotten), self._salt)
        elif first is not None and first > deletions.newest + DELETIONS_MICROSECONDS:
            deletions = deletions.all_forgotten()
        return replace(source, deletions=deletions)

    def _checked_order(self, source: Source) -> Source:
        if self._keys is None:
            spread = self._versions.last_spread_key()
            return source if spread is None else source.with_doubt(Doubt.SPREAD_KEYS, spread)
        if (tie := self._versions.last_tie()) is not None:
            source = source.with_doubt(Doubt.UNORDERED, tie)
        late = self._versions.first_overtaken() if source.borrowed else None
        if late is not None and late < source.borrowed:  # the late row may have been the right donor
            source = source.with_doubt(Doubt.UNORDERED, source.borrowed)
        return source

    def _read(self, files: range) -> Iterator[pa.RecordBatch]:
        columns = ["_key", *_ORDER] if self._keys is None else ["_key", *_ORDER, "_error", "_headers"]
        for number in files:
            path = self._paths[number]
            batches = self._stored.batches(path, columns)
            deleted = self._stored.deleted(path)
            yield from self._from_place(number * PLACES_PER_FILE, batches, deleted)

    def _from_place(
        self, first: int, batches: Iterable[pa.RecordBatch], deleted: pa.Array
    ) -> Iterator[pa.RecordBatch]:
        for rows, positions in _live_rows(batches, deleted):
            yield self._as_versions(rows, pc.add(positions, first))

    def _as_versions(self, rows: pa.RecordBatch, places: pa.Array) -> pa.RecordBatch:
        order = [rows["_kafka_partition"], rows["_offset"], rows["_timestamp"].cast(pa.int64()), places]
        if self._keys is None:
            return pa.record_batch([rows["_key"], *order], schema=PLAIN_VERSIONS)
        lacking = lacking_columns(rows)
        before = pa.nulls(len(rows), pa.binary())
        if lacking.null_count < len(rows):
            self._has_placeholders = True
            before = self._keys.identities(old_keys(rows["_headers"]))
        columns = [self._keys.identities(rows["_key"]), *order, capture_times(rows), lacking, before]
        return pa.record_batch(columns, schema=EVENT_VERSIONS)


def _live_rows(
    batches: Iterable[pa.RecordBatch], deleted: pa.Array
) -> Iterator[tuple[pa.RecordBatch, pa.Array]]:
    """The rows of a file that are not deleted, with their positions."""
    start = 0
    for rows in batches:
        positions = pc.add(row_numbers(len(rows)), start)
        start += len(rows)
        if len(deleted):
            is_live = pc.invert(pc.is_in(positions, deleted))
            yield rows.filter(is_live), positions.filter(is_live)
        else:
            yield rows, positions


def remove_truncated(stored: DataFiles, source: Source) -> Source:
    """Delete the rows from before a TRUNCATE, which may also arrive after it from another partition."""
    if not source.truncations:
        return source
    paths = set(stored.data)
    if source.truncations == stored.base.progress.source.truncations:
        paths -= {entry.data_file.file_path for entry in stored.base.entries()}
    ties: list[int] = []
    for path in paths:
        stored.remove_rows(path, _ORDER, partial(_is_truncated, source.truncations, ties))
    return source.with_doubt(Doubt.UNORDERED, max(ties)) if ties else source


def _is_truncated(truncations: Mapping[int, Truncation], ties: list[int], rows: pa.RecordBatch) -> pa.Array:
    times = event_times(rows)
    verdicts = []
    for partition, (offset, time) in truncations.items():
        is_beside = pc.equal(rows["_kafka_partition"], partition)
        verdicts.append(pc.if_else(is_beside, pc.less(rows["_offset"], offset), pc.less(times, time)))
        if pc.and_not(pc.equal(times, time), is_beside).true_count:
            ties.append(time)
    return reduce(pc.or_, verdicts)


def without_settled_warnings(stored: DataFiles, source: Source) -> Source:
    """Forget the warnings and layouts whose rows have all been replaced."""
    if not source.warnings():
        return source
    oldest = _NEVER
    lacks_values = False
    for path in stored.data:
        for rows, _ in _live_rows(
            stored.batches(path, ["_timestamp", CAPTURED, "_error"]), stored.deleted(path)
        ):
            if len(rows):
                oldest = min(oldest, pc.min(event_times(rows)).as_py())
                lacks_values |= lacking_columns(rows).null_count < len(rows)
    return replace(source.since(oldest), lacks_values=lacks_values)
