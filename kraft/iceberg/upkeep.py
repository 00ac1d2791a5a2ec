"""Merges small files, removes old and deleted rows, and expires snapshots."""

import math
from collections import defaultdict
from collections.abc import Container
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc

from kraft.iceberg.data_files import LARGE_FILE
from kraft.iceberg.draft import Draft
from kraft.iceberg.table import Table

MAX_SNAPSHOTS: Final = 100
SNAPSHOT_MS: Final = 3_600_000
"""The time for which a replaced snapshot stays, so that running queries keep their files."""
DAY_MS: Final = 86_400_000
FILES_PER_MERGE: Final = 8
_TINY_FILE: Final = 16 << 10
_MOST_DELETED: Final = 0.3
"""The share of deleted rows at which a file is rewritten."""


def kept_snapshots(table: Table, now_ms: int) -> list[dict[str, Any]]:
    """The snapshots that the next version keeps, beside its own."""
    snapshots = table.snapshots[1 - MAX_SNAPSHOTS :]
    while len(snapshots) > 1 and snapshots[1]["timestamp-ms"] < now_ms - SNAPSHOT_MS:
        del snapshots[0]
    return snapshots


def merge_some(draft: Draft, *, due: Container[str]) -> bool:
    """Rewrite one group of files, and return whether there was any.

    Files merge with files of a like size, so a row is rewritten only a few times. The data files in `due`
    lose their deleted rows, however few these are.
    """
    for path, deletes in draft.deletes.items():
        if path in due or deletes.record_count >= _MOST_DELETED * draft.data[path].record_count:
            draft.stored.rewrite([path], draft.columns)
            return True
    tiers: defaultdict[int, list[str]] = defaultdict(list)
    for path, file in draft.data.items():
        if file.file_size_in_bytes < LARGE_FILE:
            tier = int(math.log(max(1, file.file_size_in_bytes / _TINY_FILE), FILES_PER_MERGE))
            paths = tiers[tier]
            paths.append(path)
            size = sum(draft.data[tier_path].file_size_in_bytes for tier_path in paths)
            if len(paths) >= FILES_PER_MERGE or size >= LARGE_FILE:
                draft.stored.rewrite(paths, draft.columns)
                return True
    return False


def expire_rows(draft: Draft, before_ms: int) -> None:
    """Delete the rows whose records are older than a time."""
    limit = max(-(2**63), before_ms * 1000)
    for path, file in list(draft.data.items()):
        bounds = draft.stored.bounds(file, draft.columns.schema.field("_timestamp"))
        if bounds is not None and bounds[0] < limit:
            draft.stored.remove_rows(
                path, ["_timestamp"], lambda rows: pc.less(rows[0].cast(pa.int64()), limit)
            )


def count_expired(draft: Draft, before_ms: int, most_read: int = 5_000_000) -> int:
    """At most how many rows `expire_rows` would delete.

    The bounds decide for most files. Of the others, up to `most_read` timestamps are read, and the remaining
    files count in full.
    """
    limit = before_ms * 1000
    count = 0
    for path, file in draft.data.items():
        bounds = draft.stored.bounds(file, draft.columns.schema.field("_timestamp"))
        if bounds is None or bounds[0] >= limit:
            continue
        if bounds[1] < limit or file.record_count > most_read:
            count += file.record_count - (draft.deletes[path].record_count if path in draft.deletes else 0)
            continue
        most_read -= file.record_count
        batches = draft.stored.batches(path, ["_timestamp"])
        is_old = pa.concat_arrays([pc.less(rows[0].cast(pa.int64()), limit) for rows in batches])
        count += is_old.true_count - is_old.take(draft.stored.deleted(path)).true_count
    return count


def cut_rows(draft: Draft, partition: int, offset: int) -> None:
    """Delete a partition's rows from an offset on."""

    def is_truncated(rows: pa.RecordBatch) -> pa.Array:
        return pc.and_(
            pc.equal(rows["_kafka_partition"], partition), pc.greater_equal(rows["_offset"], offset)
        )

    for path, file in list(draft.data.items()):
        bounds = draft.stored.bounds(file, draft.columns.schema.field("_offset"))
        if bounds is not None and bounds[1] >= offset:
            draft.stored.remove_rows(path, ["_kafka_partition", "_offset"], is_truncated)
