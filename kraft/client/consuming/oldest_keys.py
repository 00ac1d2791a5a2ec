"""Notices from the partitions of a topic's oldest keys that the topic may have gained partitions.

A key's later records then go to another partition than its earlier ones. Once compaction has removed a
tombstone there, nothing else tells a new reader that the earlier record was deleted. Records from before the
change are the oldest of their partitions, so a sample of the first keys finds them.

A reader that has got a record for each offset has missed no tombstone, and does not need this check.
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

    def may_have_moved(self, partitions: int) -> bool:
        """Whether no usual partitioner would put all of the keys where they are.

        A custom partitioner counts too, because its keys do not show whether partitions were added.
        """
        placed = [(key, partition) for partition, keys in self._keys.items() for key in keys]
        return not any(
            all(partitioner.partition_of(key, partitions) == partition for key, partition in placed)
            for partitioner in Partitioner
        )
