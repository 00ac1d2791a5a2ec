"""What the metadata ask of this broker's replicas and was not done yet, the most urgent first.

An image may change thousands of partitions. Clients wait for a few of them: those that were written to a
moment ago. A later image replaces what an earlier one asked of the same partition.
"""

from __future__ import annotations

from collections import deque
from enum import IntEnum

import msgspec

from kafkawire.aliases import TopicIdPartition
from metadata.image import PartitionImage


class Urgency(IntEnum):
    """What goes first."""

    IN_USE = 0
    IDLE = 1
    GONE = 2


class DueChange(msgspec.Struct):
    """What one replica that is open has to become."""

    image: PartitionImage | None = None
    """The partition as it is now, None if that has not changed."""
    configs: bool = False
    """Whether configs changed that concern it."""
    gone: bool = False
    """Whether the replica does not belong here any more."""


class DueChanges:
    """`by_key` has every change that is due; to be read only."""

    def __init__(self) -> None:
        self.by_key: dict[TopicIdPartition, DueChange] = {}
        self._order: tuple[deque[TopicIdPartition], ...] = tuple(deque() for _ in Urgency)

    def want(self, key: TopicIdPartition, urgency: Urgency) -> DueChange:
        """The change that is due for a replica, to be amended."""
        change = self.by_key.get(key)
        if change is None:
            change = self.by_key[key] = DueChange()
        self._order[urgency].append(key)
        return change

    def take(self, key: TopicIdPartition) -> DueChange | None:
        """The change of this replica, which is to be made now; None if nothing is due."""
        return self.by_key.pop(key, None)

    def next(self) -> TopicIdPartition | None:
        """The replica whose turn it is."""
        for keys in self._order:
            while keys:
                key = keys.popleft()
                if key in self.by_key:
                    return key
        return None
