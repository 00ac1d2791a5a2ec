"""Decides which offsets of a mirror's source replace a group's offsets.

A mirror replaces only its own offsets, and offsets from before the topic was mirrored. So a reset at the
source arrives, and a group that has moved here is never rewound, even while the group has no members.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping
from typing import Final

import msgspec

from coordinator.group.commands import NewOffset
from coordinator.group.formats import CommittedOffset, OffsetKey

MIRRORED: Final = -2
"""The stored leader epoch of a copied offset. Clients get -1: the source's epochs mean nothing here."""
RENEWAL_MS: Final = 3_600_000
"""An unchanged offset is stored again after this time, so that it does not expire soon after a promotion."""


class MirrorOffsets(msgspec.Struct, frozen=True):
    """A group's offsets at the source. `since_ms` has the time since which each topic is mirrored."""

    group_id: str
    offsets: tuple[NewOffset, ...]
    since_ms: Mapping[str, int]


def due_offsets(
    command: MirrorOffsets,
    stored: Mapping[str, Mapping[int, CommittedOffset]],
    pending: Container[OffsetKey],
    in_use: Callable[[str], bool],
    now_ms: int,
) -> tuple[tuple[NewOffset, ...], bool]:
    """The offsets to store, and whether the group reads any of the partitions in this cluster."""
    due, has_moved = [], False
    for each in command.offsets:
        known = stored.get(each.topic, {}).get(each.partition)
        if known is not None and known.committed_ms < command.since_ms[each.topic]:
            known = None
        # A copied offset would win over an earlier commit whose transaction is still open.
        is_pending = OffsetKey(command.group_id, each.topic, each.partition) in pending
        if is_pending or in_use(each.topic) or (known is not None and known.leader_epoch != MIRRORED):
            has_moved = True
        elif (
            known is None
            or (known.offset, known.metadata) != (each.offset, each.metadata)
            or now_ms - known.committed_ms > RENEWAL_MS
        ):
            due.append(each._replace(leader_epoch=MIRRORED))
    return tuple(due), has_moved
