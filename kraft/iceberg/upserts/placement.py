"""Notices from the partitions of a compacted topic's oldest keys that the topic has gained partitions.

A key's later records then go to another partition than its earlier ones. Once compaction has removed a
tombstone there, nothing else tells a new reader that the earlier record was deleted. Records from before the
change are the oldest of their partitions, so a sample of the first keys finds them.
"""

from __future__ import annotations

from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

from kraft.client.producing.partitioners import Partitioner
from kraft.iceberg.debezium import event_times
from kraft.iceberg.upserts.source import MISPLACED_KEYS, Source

_SAMPLE: Final = 64
"""Keys of each partition."""


class Placement:
    """Samples the first load of a table."""

    def __init__(self) -> None:
        self._keys: dict[int, list[bytes]] = {}
        self._newest = 0

    def add(self, records: pa.RecordBatch) -> None:
        """Note records of one partition that are no tombstones."""
        if len(records):
            keys = self._keys.setdefault(records["_kafka_partition"][0].as_py(), [])
            keys += filter(None, records["_key"][: _SAMPLE - len(keys)].to_pylist())
            self._newest = max(self._newest, pc.max(event_times(records)).as_py())

    def checked(self, source: Source, partitions: int) -> Source:
        """The state with a warning if a usual partitioner explains the last partition, but not all.

        The last partition has only records from after the change. If no usual partitioner explains it, the
        producer has its own way to choose partitions, and their number may never have changed.
        """

        def explains(partitioner: Partitioner, partition: int) -> bool:
            keys = self._keys.get(partition, ())
            return all(partitioner.partition_of(key, partitions) == partition for key in keys)

        in_use = [each for each in Partitioner if explains(each, partitions - 1)]
        if not in_use or any(all(explains(each, number) for number in self._keys) for each in in_use):
            return source
        return source.with_doubt(MISPLACED_KEYS, self._newest)
