"""Decides which offsets of a mirror's source replace a group's offsets.

A mirror replaces only its own offsets, and offsets from before the topic was mirrored. So a reset at the
source arrives, and a group that has moved here is never rewound, even while the group has no members.
A deletion at the source arrives too, unless the group has moved.
"""

from collections.abc import Callable, Container, Mapping
from typing import Final

import msgspec

from coordinator.group.commands import NewOffset
from coordinator.group.formats import CommittedOffset, OffsetKey
from kafkawire.aliases import PartitionName

MIRRORED: Final = -2
"""The stored leader epoch of a copied offset. Clients get -1: the source's epochs mean nothing here."""
RENEWAL_MS: Final = 3_600_000
"""An unchanged offset is stored again after this time, so that it does not expire soon after a promotion."""


class MirrorOffsets(msgspec.Struct, frozen=True):
    """A group's offsets at the source. `since_ms` has the time since which each topic is mirrored."""

    group_id: str
    offsets: tuple[NewOffset, ...]
    since_ms: Mapping[str, int]


class DroppedOffsets(msgspec.Struct, frozen=True):
    """The partitions in which the source has no offset of a group. See `MirrorOffsets` for `since_ms`."""

    group_id: str
    partitions: frozenset[PartitionName]
    since_ms: Mapping[str, int]


def copied_offsets(
    stored: Mapping[str, Mapping[int, CommittedOffset]], since_ms: Mapping[str, int], last_leave_ms: int
) -> set[PartitionName]:
    """The mirrored partitions whose offsets a deletion at the source removes.

    One member here, or one commit in any topic, shows that the group has moved. Such a group needs all its
    offsets, also those of idle partitions, which it may never commit again. A group that was only prepared
    here, at offset 0 of a topic that was still empty, keeps its offsets too.
    """
    mirrored = [committed for topic in stored if topic in since_ms for committed in stored[topic].values()]
    if not any(committed.offset or committed.leader_epoch == MIRRORED for committed in mirrored):
        return set()
    earliest_ms = min(since_ms[topic] for topic in stored if topic in since_ms)
    if last_leave_ms >= earliest_ms:
        return set()
    for topic, partitions in stored.items():
        for committed in partitions.values():
            is_recent = committed.committed_ms >= since_ms.get(topic, earliest_ms)
            if is_recent and committed.leader_epoch != MIRRORED:
                return set()
    return {
        (topic, index) for topic, partitions in stored.items() if topic in since_ms for index in partitions
    }


def due_offsets(
    command: MirrorOffsets,
    stored: Mapping[str, Mapping[int, CommittedOffset]],
    pending: Container[OffsetKey],
    in_use: Callable[[str], bool],
    now_ms: int,
) -> tuple[tuple[NewOffset, ...], bool]:
    """The offsets to store, and whether the group reads any of the partitions in this cluster."""
    due = []
    has_moved = False
    for offset in command.offsets:
        known = stored.get(offset.topic, {}).get(offset.partition)
        if known is not None and known.committed_ms < command.since_ms[offset.topic]:
            known = None  # from before the topic was mirrored
        # A copied offset would win over an earlier commit whose transaction is still open.
        is_pending = OffsetKey(command.group_id, offset.topic, offset.partition) in pending
        has_own_commit = known is not None and known.leader_epoch != MIRRORED
        if is_pending or has_own_commit or in_use(offset.topic):
            has_moved = True
            continue
        is_equal = known is not None and (known.offset, known.metadata) == (offset.offset, offset.metadata)
        needs_renewal = known is not None and now_ms - known.committed_ms > RENEWAL_MS
        if not is_equal or needs_renewal:
            due.append(offset._replace(leader_epoch=MIRRORED))
    return tuple(due), has_moved
