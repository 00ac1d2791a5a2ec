"""Warns of a first load whose keys may have been deleted in another partition."""

from __future__ import annotations

import pyarrow as pa
import pyarrow.compute as pc

from kraft.client.consuming.oldest_keys import SAMPLE_SIZE, OldestKeys
from kraft.iceberg.debezium import event_times
from kraft.iceberg.table import Progress
from kraft.iceberg.upserts.source import MISPLACED_KEYS, Source


class Placement:
    """Samples the keys of a compacted topic. The warning lasts until all of these rows have been replaced."""

    def __init__(self) -> None:
        self._oldest = OldestKeys()
        self._newest_time = 0

    def add(self, records: pa.RecordBatch) -> None:
        """Note records of one partition that are no tombstones."""
        if len(records):
            self._oldest.add(
                records["_kafka_partition"][0].as_py(), records["_key"][:SAMPLE_SIZE].to_pylist()
            )
            self._newest_time = max(self._newest_time, pc.max(event_times(records)).as_py())

    def checked(self, progress: Progress, records_read: int) -> Source:
        """The state with the warning, if the keys may have moved and the topic has lost records.

        A large load takes several commits, so the purged tombstones may lie beyond the records read so far.
        """
        positions = progress.positions.values()
        has_gaps = records_read < sum(position.offset for position in positions)
        has_lost_records = has_gaps or any(position.purged_to > 0 for position in positions)
        if has_lost_records and self._oldest.may_have_moved(max(progress.positions) + 1):
            return progress.source.with_doubt(MISPLACED_KEYS, self._newest_time)
        return progress.source
