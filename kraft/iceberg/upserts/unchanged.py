"""Fills in the large values that PostgreSQL leaves out of an update.

PostgreSQL stores a value of more than about 2 kB apart from its row (TOAST), and does not log that value
again if an update leaves it unchanged. Debezium sends a placeholder instead. Such a row is first stored with
a line in `_error` for each placeholder, and is replaced by a complete row if an earlier version has the
values. Otherwise the lines stay, so that no reader takes the placeholder for data.
"""

import hashlib
import json
import uuid
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate, groupby
from operator import itemgetter
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

from kraft.iceberg.arrow_types import as_batch
from kraft.iceberg.columns import OWN_COLUMNS
from kraft.iceberg.data_files import ROW_GROUP_BYTES, DataFiles
from kraft.iceberg.upserts.versions import PLACES_PER_FILE
from kraft.sdk.arrow.decoders.shapes import entries_of

PLACEHOLDER: Final = "__debezium_unavailable_value"
_BYTES: Final = PLACEHOLDER.encode()
_IN_HSTORE: Final = json.dumps({PLACEHOLDER: PLACEHOLDER}, separators=(",", ":"))
_IN_UUIDS: Final = str(uuid.UUID(bytes=hashlib.md5(_BYTES, usedforsecurity=False).digest(), version=3))
_FORMS: Final = pa.array([PLACEHOLDER, _IN_HSTORE, _IN_UUIDS], pa.binary())
_LACKS: Final = "the update lacks an unchanged value (set REPLICA IDENTITY FULL): "
"""A stored format: tables have this text in `_error`, and later commits find the incomplete cells by it."""
_MOST_ROWS: Final = 20_000


def _is_placeholder(values: pa.Array) -> pa.Array | None:
    """Which cells are placeholders, or None if the type has no placeholder."""
    kind = values.type
    if kind in (pa.string(), pa.binary()):
        return pc.is_in(values.cast(pa.binary()), _FORMS)
    if pa.types.is_list(kind) and pa.types.is_integer(kind.value_type):
        texts = pc.binary_join(values.cast(pa.list_(pa.string())), ",")
        return pc.is_in(texts, pa.array([",".join(map(str, _BYTES))]))
    if pa.types.is_list(kind) or pa.types.is_map(kind):
        offsets, items = entries_of(values)
        has_one_item = pc.equal(pc.subtract(offsets[1:], offsets[:-1]), 1)
        only = items.take(pc.if_else(has_one_item, offsets[:-1], None))
        return _is_placeholder(only.flatten()[0] if pa.types.is_map(kind) else only)
    return None


def with_placeholders_named(rows: pa.RecordBatch) -> pa.RecordBatch:
    """The rows with a line in `_error` for exactly those cells that are placeholders."""
    errors = pc.replace_substring_regex(rows["_error"], rf"\n?\Q{_LACKS}\E.*", "")
    errors = pc.if_else(pc.equal(errors, ""), None, errors)
    for name, values in zip(rows.schema.names, rows.columns, strict=True):
        is_lacking = None if name in OWN_COLUMNS else _is_placeholder(values)
        if is_lacking is not None and is_lacking.true_count:
            line = _LACKS + json.dumps(name)
            longer = pc.binary_join_element_wise(errors, line, "\n").fill_null(line)
            errors = pc.if_else(is_lacking, longer, errors)
    return rows.set_column(rows.schema.get_field_index("_error"), rows.schema.field("_error"), errors)


def lacking_columns(rows: pa.RecordBatch) -> pa.Array:
    """For each row, the names of its columns with placeholders, or null."""
    errors = rows["_error"] if "_error" in rows.schema.names else pa.nulls(len(rows), pa.string())
    encoded = errors.dictionary_encode()
    names = [
        [json.loads(line.removeprefix(_LACKS)) for line in error.split("\n") if line.startswith(_LACKS)]
        for error in encoded.dictionary.to_pylist()
    ]
    return pa.array([found or None for found in names], pa.list_(pa.string())).take(encoded.indices)


class Completion:
    """Makes complete rows. `paths` has the data files by the numbers that places use."""

    def __init__(self, stored: DataFiles, paths: Sequence[str], schema: pa.Schema) -> None:
        self._stored = stored
        self._paths = paths
        self._schema = schema
        self._group_starts: dict[int, list[int]] = {}

    def rows(self, donors: Iterable[tuple[int, str, int]]) -> Iterator[pa.RecordBatch]:
        """The rows for `Versions.donors`, in batches of about the size of a row group."""
        targets: dict[int, dict[str, int]] = {}
        size = 0
        for target, cells in groupby(donors, itemgetter(0)):
            targets[target] = {name: donor for _, name, donor in cells}
            size += sum(map(self._most_bytes, {target, *targets[target].values()}))
            if size >= 4 * ROW_GROUP_BYTES or len(targets) >= _MOST_ROWS:
                yield self._completed(targets)
                targets = {}
                size = 0
        if targets:
            yield self._completed(targets)

    def _completed(self, targets: dict[int, dict[str, int]]) -> pa.RecordBatch:
        places = sorted({*targets, *(donor for cells in targets.values() for donor in cells.values())})
        read = pa.Table.from_batches(self._read(places)).combine_chunks().to_batches()[0]
        indexes = {place: index for index, place in enumerate(places)}
        rows = read.take([indexes[target] for target in targets])
        columns = dict(zip(rows.schema.names, rows.columns, strict=True))
        for name in {name for cells in targets.values() for name in cells}:
            # A value that was left out is never null. A donor has null if the column was renamed.
            has_value = read[name].is_valid().to_pylist()
            choices = (
                (indexes[cells.get(name, target)], indexes[target]) for target, cells in targets.items()
            )
            columns[name] = read[name].take([donor if has_value[donor] else own for donor, own in choices])
        return with_placeholders_named(as_batch(columns, self._schema, len(rows)))

    def _read(self, places: Sequence[int]) -> Iterator[pa.RecordBatch]:
        for (file, group), found in groupby(places, self._row_group):
            start = file * PLACES_PER_FILE + self._group_starts[file][group]
            rows = self._stored.open(self._paths[file]).read_row_group(group, use_threads=False)
            for batch in rows.take([place - start for place in found]).to_batches():
                columns = dict(zip(batch.schema.names, batch.columns, strict=True))
                yield as_batch(columns, self._schema, len(batch))

    def _most_bytes(self, place: int) -> int:
        """A row's share of a full row group."""
        file, group = self._row_group(place)
        starts = self._group_starts[file]
        return ROW_GROUP_BYTES // (starts[group + 1] - starts[group])

    def _row_group(self, place: int) -> tuple[int, int]:
        file, position = divmod(place, PLACES_PER_FILE)
        if file not in self._group_starts:
            footer = self._stored.open(self._paths[file]).metadata
            counts = (footer.row_group(group).num_rows for group in range(footer.num_row_groups))
            self._group_starts[file] = list(accumulate(counts, initial=0))
        return file, bisect_right(self._group_starts[file], position) - 1
