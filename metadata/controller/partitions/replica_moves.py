"""Pure values for a partition's replicas during a reassignment (KIP-455).

A reassignment first adds the new replicas. The record that brings the last new replica into the ISR also
removes the old replicas. An old replica leaves earlier if the new replica on its own machine is in sync. So a
machine never counts twice towards `min.insync.replicas`.

A committed record is on two nodes, or on a disk. So a reassignment to a single replica, the *survivor*, keeps
the other replicas until the survivor has synced. A new replica syncs before it joins the ISR. Any other
survivor becomes the leader, syncs, and then proposes an ISR of itself alone.
"""

from typing import NamedTuple

from metadata.image import PartitionImage
from metadata.machines import Registered, machine_of, machines_of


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

    @property
    def survivor(self) -> int | None:
        """The only replica that stays, if all others are being removed."""
        is_single = bool(self.removing) and len(self.target) == 1
        return self.target[0] if is_single else None


def assignment_of(partition: PartitionImage) -> ReplicaSets:
    """The partition's current assignment."""
    return ReplicaSets(partition.replicas, partition.adding, partition.removing)


def towards(partition: PartitionImage, target: tuple[int, ...], brokers: Registered) -> ReplicaSets:
    """The intermediate assignment from the present replicas to `target`.

    Adding replicas of an ongoing reassignment are still added if they are in `target`, and removed otherwise.
    An incomplete replica beside a removing replica on its machine is removed at once: a cancellation would
    restore both.
    """
    present = assignment_of(partition)
    doubled = machines_of(brokers, partition.removing)
    incomplete = _without(present.adding, partition.isr + partition.elr)
    unfinished = (broker_id for broker_id in incomplete if machine_of(brokers, broker_id) in doubled)
    removing = tuple(sorted(set(present.replicas).difference(target, unfinished)))
    adding = tuple(sorted(set(target).difference(present.original)))
    return ReplicaSets((*target, *removing), adding, removing)


def until_synced(assignment: ReplicaSets, partition: PartitionImage) -> ReplicaSets:
    """An assignment that gives up new replicas. Beside a survivor, those that have been in sync stay for now.

    A replica that has just left the ISR may still have the only copy of a record that is on a disk.
    """
    if len(assignment.target) > 1:
        return assignment
    former = (member.broker_id for member in partition.former_isr)
    copies = tuple(sorted({*partition.isr, *partition.elr, *former}.difference(assignment.replicas)))
    removing = tuple(sorted((*assignment.removing, *copies)))
    return ReplicaSets((*assignment.replicas, *copies), assignment.adding, removing)


def replaced_on_machines(
    assignment: ReplicaSets, isr: tuple[int, ...], brokers: Registered
) -> tuple[ReplicaSets, tuple[int, ...]]:
    """The assignment and ISR without each removing replica whose successor on its machine is in sync."""
    if not assignment.removing:
        return assignment, isr
    in_sync = {
        machine_of(brokers, broker_id): broker_id for broker_id in isr if broker_id not in assignment.removing
    }
    gone = tuple(broker_id for broker_id in assignment.removing if machine_of(brokers, broker_id) in in_sync)
    successors = tuple(in_sync[machine_of(brokers, broker_id)] for broker_id in gone)
    replicas, adding, removing = assignment
    left = ReplicaSets(_without(replicas, gone), _without(adding, successors), _without(removing, gone))
    return left, _without(isr, gone)


def settled(
    assignment: ReplicaSets, isr: tuple[int, ...], min_isr: int
) -> tuple[ReplicaSets, tuple[int, ...]]:
    """The assignment and ISR, with the reassignment completed if its new replicas are in sync.

    If a remaining replica is down, completion must not remove more in-sync replicas than were added. It must
    also leave `min_isr` replicas in sync.
    """
    adding = assignment.adding
    target = assignment.target
    in_sync = _without(isr, assignment.removing)
    if not assignment.in_progress or not in_sync or not set(adding) <= set(in_sync):
        return assignment, isr
    if len(in_sync) < len(target) and (len(in_sync) < min_isr or len(isr) - len(in_sync) > len(adding)):
        return assignment, isr
    return ReplicaSets(target), in_sync


def _without(replicas: tuple[int, ...], others: tuple[int, ...]) -> tuple[int, ...]:
    return tuple(replica for replica in replicas if replica not in others)
