"""Notices from the partitions of a topic's oldest keys that the topic has gained partitions.

A key's later records then go to another partition than its earlier ones. Once compaction has removed a
tombstone there, nothing else tells a new reader that the earlier record was deleted. Records from before the
change are the oldest of their partitions, so a sample of the first keys finds them.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from typing import Final

from kraft.client.producing.partitioners import Partitioner

SAMPLE_SIZE: Final = 64
"""Keys of each partition."""


class OldestKeys:
    """The first keys of each partition, without those of tombstones."""

    def __init__(self) -> None:
        self._keys: dict[int, list[bytes]] = {}

    def add(self, partition: int, keys: Iterable[bytes | None]) -> None:
        """Note the next keys of a partition."""
        known = self._keys.setdefault(partition, [])
        if len(known) < SAMPLE_SIZE:
            known += islice(filter(None, keys), SAMPLE_SIZE - len(known))

    def are_misplaced(self, partitions: int) -> bool:
        """Whether a usual partitioner explains the keys of the last partition, but not all keys.

        The last partition has only records from after the change. If no usual partitioner explains it, the
        producer has its own way to choose partitions, and their number may never have changed.
        """

        def explains(partitioner: Partitioner, partition: int) -> bool:
            keys = self._keys.get(partition, ())
            return all(partitioner.partition_of(key, partitions) == partition for key in keys)

        in_use = [each for each in Partitioner if explains(each, partitions - 1)]
        return bool(in_use) and not any(all(explains(each, it) for it in self._keys) for each in in_use)
