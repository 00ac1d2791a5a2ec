"""Decides which partitions are stuck. Time is passed in.

A partition is stuck if a member owns the partition, a record has waited for STUCK_AFTER_MS, and the member
commits in none of its partitions. A slow consumer works through one partition after another, and is only
behind. Kafka's protocol does not tell when an offset last moved, so the offsets must be watched.
"""

from collections.abc import Collection, Iterable
from typing import Final, NamedTuple

from msgspec.structs import replace

from kraft.admin.operations.groups.members import SHARE
from kraft.admin.operations.groups.progress import GroupDetails, PartitionLag, with_offsets
from kraft.admin.operations.topics.lookup import PartitionKey

STUCK_AFTER_MS: Final = 120_000
"""Twice the longest usual pause between commits, which is Kafka Connect's."""
SHORTEST_WATCH_MS: Final = 6000
"""Longer than the default of `auto.commit.interval.ms`."""


def may_be_stuck(group: GroupDetails, partition: PartitionLag, waited_ms: int, limit_ms: int) -> bool:
    """Whether the partition is stuck, provided that its offset stands still."""
    least = 2 if partition.lag_ms is None else 1  # a single offset that was not read may be a marker
    is_exact = group.type != SHARE or partition.tasks is not None  # Kafka's start offset may trail
    is_read = bool(partition.member_ids) and not partition.has_assumed_lag
    is_owed = is_exact and is_read and (partition.lag or 0) >= least
    return is_owed and waited_ms >= limit_ms


def served_partitions(group: GroupDetails, moved: Collection[PartitionKey]) -> set[PartitionKey]:
    """The partitions whose offsets have `moved`, and all other partitions of their members.

    The workers of a queue share all partitions, so each partition of a queue counts only for itself.
    """
    if group.type == SHARE or not moved:
        return set(moved)
    owners = {(partition.topic, partition.partition): partition.member_ids for partition in group.offsets}
    working = {member for key in moved for member in owners.get(key, ())}
    return {*moved, *(key for key, members in owners.items() if not working.isdisjoint(members))}


class _Wait(NamedTuple):
    """The time for which an offset has stood still with lag in a group with members.

    Unless the wait `is_whole`, the wait may have begun before the first sample.
    """

    offset: int
    watched_ms: int
    is_whole: bool
    is_running: bool
    seen_ms: int


class StallTracker:
    """Follows the committed offsets of successive samples."""

    def __init__(self, limit_ms: int = STUCK_AFTER_MS) -> None:
        self._limit_ms = limit_ms
        self._waits: dict[tuple[str, str, int], _Wait] = {}

    def take(self, groups: Iterable[GroupDetails], now_ms: int) -> None:
        """Add a sample. `now_ms` is monotonic. A partition that a few samples lack keeps its wait."""
        known = self._waits
        self._waits = {key: wait for key, wait in known.items() if now_ms - wait.seen_ms < self._limit_ms}
        for group in groups:
            moved = [
                (partition.topic, partition.partition)
                for partition in group.offsets
                if (old := known.get((group.group_id, partition.topic, partition.partition))) is not None
                and partition.committed not in (None, old.offset)
            ]
            served = served_partitions(group, moved)
            for partition in group.offsets:
                if partition.committed is None or partition.lag is None:
                    continue
                key = (group.group_id, partition.topic, partition.partition)
                runs = group.is_active and partition.lag > 0
                old = known.get(key)
                if old is not None and key[1:] not in served and partition.lag:
                    watched_ms = old.watched_ms + (now_ms - old.seen_ms if runs and old.is_running else 0)
                    self._waits[key] = _Wait(partition.committed, watched_ms, old.is_whole, runs, now_ms)
                else:
                    self._waits[key] = _Wait(
                        partition.committed, 0, key in self._waits or not runs, runs, now_ms
                    )

    def marked(self, group: GroupDetails) -> GroupDetails:
        """The group with its stuck partitions marked."""
        stuck = [self._is_stuck(group, partition) for partition in group.offsets]
        if not any(stuck):
            return group
        pairs = zip(group.offsets, stuck, strict=True)
        return with_offsets(group, (replace(partition, stuck=is_stuck) for partition, is_stuck in pairs))

    def has_seen_progress(self, group: GroupDetails, partition: PartitionLag) -> bool:
        """Whether the samples show that a partition's wait is too short for the mark."""
        wait = self._waits.get((group.group_id, partition.topic, partition.partition))
        return wait is not None and wait.is_whole and wait.watched_ms < self._limit_ms

    def _is_stuck(self, group: GroupDetails, partition: PartitionLag) -> bool:
        wait = self._waits.get((group.group_id, partition.topic, partition.partition))
        if wait is None or wait.offset != partition.committed or wait.watched_ms < SHORTEST_WATCH_MS:
            return False
        waited_ms = wait.watched_ms if wait.is_whole else max(wait.watched_ms, partition.lag_ms or 0)
        return may_be_stuck(group, partition, waited_ms, self._limit_ms)
