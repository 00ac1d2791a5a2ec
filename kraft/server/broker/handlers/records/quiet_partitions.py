"""Lets a wide fetch session skip the partitions that have nothing to report.

A partition becomes *quiet* in the same step as a read which finds no records, no error, and only offsets that
the client knows. Fetches then skip the partition until something happens that could change that result:

- The replica notifies its watchers: of records, a high watermark, a log start, a new role, or its removal.
- The client lists the partition again.
- A fetch arrives under other *conditions*, which wakes all partitions. The conditions are everything else
  that a read depends on, such as the metadata with their ACLs, and the isolation level.

A notification ends the watch, so a session whose client has left costs each partition one call at most.
"""

from typing import Protocol

from kafkawire.codec.primitives import TopicRef
from kafkawire.fetch import FetchPartition
from replication.partition import LocalReplica

PartitionKey = tuple[TopicRef, int]
WantedPartitions = dict[PartitionKey, FetchPartition]


class WaitingFetch(Protocol):
    """The current fetch of a session, while it has no response."""

    def partition_added(self, partition: LocalReplica) -> None:
        """A partition has woken, and is now the last of the fetch's partitions."""

    def session_left(self) -> None:
        """The session has ended or has a newer fetch, and adds no more partitions."""


class QuietPartitions:
    """The quiet partitions of one session. They move between `parts` and the session's `awake` partitions."""

    def __init__(self, awake: WantedPartitions) -> None:
        self._awake = awake
        self.parts: WantedPartitions = {}
        self._watched: dict[LocalReplica, PartitionKey] = {}
        """The replicas of all quiet partitions, and of some that have been woken or removed since."""
        self._conditions: object = None
        self.fetching: list[FetchPartition] | None = None
        """The partitions of the current fetch. The list grows as partitions wake."""
        self._fetching_keys: set[PartitionKey] = set()
        self.waiting: WaitingFetch | None = None

    def begin_fetch(self, conditions: object) -> list[FetchPartition]:
        """Return the partitions that the next fetch must read."""
        self.end_fetch()
        if len(self._watched) > 2 * (len(self._awake) + len(self.parts)):
            self.reset()  # most watches are left over from removed partitions
        if conditions != self._conditions:
            self._conditions = conditions
            self._wake_all()
        self.fetching = list(self._awake.values())
        self._fetching_keys = set(self._awake)
        return self.fetching

    def end_fetch(self) -> None:
        """Add no more partitions to the current fetch."""
        waiting = self.waiting
        self.waiting = None
        self.fetching = None
        self._fetching_keys.clear()
        if waiting is not None:
            waiting.session_left()

    def add(self, key: PartitionKey, replica: LocalReplica) -> None:
        """Make a partition quiet."""
        if key in self._awake:
            self.parts[key] = self._awake.pop(key)
        self._watched[replica] = key
        replica.watchers[self] = None

    def replicas(self) -> list[LocalReplica]:
        """The replicas of the quiet partitions."""
        return [replica for replica, key in self._watched.items() if key in self.parts]

    def notify(self, partition: LocalReplica) -> None:
        """See `Watcher`."""
        partition.watchers.pop(self, None)
        key = self._watched.pop(partition, None)
        if key is None or key not in self.parts:
            return
        part = self.parts.pop(key)
        self._awake[key] = part
        if self.fetching is not None and key not in self._fetching_keys:
            self._fetching_keys.add(key)
            self.fetching.append(part)
            if self.waiting is not None:
                self.waiting.partition_added(partition)

    def reset(self) -> None:
        """Wake all partitions, and stop watching."""
        self.end_fetch()
        self._wake_all()
        for replica in self._watched:
            replica.watchers.pop(self, None)
        self._watched.clear()

    def _wake_all(self) -> None:
        self._awake.update(self.parts)
        self.parts.clear()
