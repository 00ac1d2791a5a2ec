"""Pending changes of this broker's replicas, the most urgent first.

An image may change thousands of partitions. Recently written partitions go first, because clients wait for
them. Then come the partitions with a new leader on another broker. A request applies a leader's pending
change, but no request reaches a follower, and its leader's writes wait until it fetches.

A later image replaces a partition's pending change.
"""

from collections import deque
from collections.abc import Collection
from enum import IntEnum
from typing import Final

import msgspec

from kafkawire.aliases import TopicIdPartition
from metadata.image import PartitionImage


class Urgency(IntEnum):
    """The priority of a pending change."""

    IN_USE = 0
    NEW_LEADER = 1
    IDLE = 2
    GONE = 3


class DueChange(msgspec.Struct):
    """The pending change of an open replica."""

    image: PartitionImage | None = None
    """The partition's new metadata, or None if unchanged."""
    configs: bool = False
    """Whether the replica's configuration has changed."""
    gone: bool = False
    """Whether the replica was removed from this broker."""
    offline: bool = False
    """Whether the replica's log directory has failed."""


_ONLY_CONFIGS: Final = DueChange(configs=True)
"""Shared by all replicas whose only change is their configuration. `want` replaces it before any edit."""


class DueChanges:
    """The queue of pending changes. `by_key` has all changes and is read-only."""

    def __init__(self) -> None:
        self.by_key: dict[TopicIdPartition, DueChange] = {}
        self._order: tuple[deque[TopicIdPartition], ...] = tuple(deque() for _ in Urgency)

    def want(self, key: TopicIdPartition, urgency: Urgency) -> DueChange:
        """The replica's pending change, for the caller to amend."""
        change = self.by_key.get(key)
        if change is None or change is _ONLY_CONFIGS:
            change = DueChange(configs=change is not None)
            self.by_key[key] = change
        self._order[urgency].append(key)
        return change

    def reconfigure_all(self, keys: Collection[TopicIdPartition]) -> None:
        """Note a changed configuration of every open replica, without a call for each."""
        pending = dict(self.by_key)
        for change in pending.values():
            change.configs = True
        self.by_key.update(dict.fromkeys(keys, _ONLY_CONFIGS))
        self.by_key.update(pending)
        self._order[Urgency.IDLE].extend(keys)

    def take(self, key: TopicIdPartition) -> DueChange | None:
        """Remove and return the replica's pending change, or None."""
        return self.by_key.pop(key, None)

    def next(self) -> TopicIdPartition | None:
        """The replica with the most urgent change."""
        for keys in self._order:
            while keys:
                key = keys.popleft()
                if key in self.by_key:
                    return key
        return None
