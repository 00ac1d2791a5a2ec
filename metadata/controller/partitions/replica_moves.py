"""Pure values for a partition's replicas during a reassignment (KIP-455).

A reassignment first adds the new replicas. The record that brings the last new replica into the ISR also
removes the old replicas.
"""

from __future__ import annotations

from typing import NamedTuple

from metadata.image import PartitionImage


class ReplicaSets(NamedTuple):
    """A partition's replicas, with the adding and removing replicas of a reassignment."""

    replicas: tuple[int, ...]
    adding: tuple[int, ...] = ()
    removing: tuple[int, ...] = ()

    @property
    def in_progress(self) -> bool:
        return bool(self.adding or self.removing)

    @property
    def target(self) -> tuple[int, ...]:
        """The replicas once the reassignment is done."""
        return _without(self.replicas, self.removing)

    @property
    def original(self) -> tuple[int, ...]:
        """The replicas if the reassignment is cancelled."""
        return _without(self.replicas, self.adding)


def assignment_of(partition: PartitionImage) -> ReplicaSets:
    """The partition's current assignment."""
    return ReplicaSets(partition.replicas, partition.adding, partition.removing)


def towards(present: ReplicaSets, target: tuple[int, ...]) -> ReplicaSets:
    """The intermediate assignment from `present` to `target`.

    Adding replicas of an ongoing reassignment are still added if they are in `target`, and removed otherwise.
    """
    removing = tuple(sorted(set(present.replicas).difference(target)))
    adding = tuple(sorted(set(target).difference(present.original)))
    return ReplicaSets((*target, *removing), adding, removing)


def settled(
    assignment: ReplicaSets, isr: tuple[int, ...], min_isr: int
) -> tuple[ReplicaSets, tuple[int, ...]]:
    """The assignment and ISR, with the reassignment completed if its new replicas are in sync.

    If a remaining replica is down, completion must not remove more in-sync replicas than were added. It must
    also leave `min_isr` replicas in sync.
    """
    adding, target, in_sync = assignment.adding, assignment.target, _without(isr, assignment.removing)
    if not assignment.in_progress or not in_sync or not set(adding) <= set(in_sync):
        return assignment, isr
    if len(in_sync) < len(target) and (len(in_sync) < min_isr or len(isr) - len(in_sync) > len(adding)):
        return assignment, isr
    return ReplicaSets(target), in_sync


def _without(replicas: tuple[int, ...], others: tuple[int, ...]) -> tuple[int, ...]:
    return tuple(replica for replica in replicas if replica not in others)
