"""Moves a member from its current assignment to its target (Kafka's `CurrentAssignmentBuilder`).

    STABLE ──new target──> must revoke partitions ──> UNREVOKED_PARTITIONS
                │                                                    │ confirms the revocation
                └── nothing to revoke ──> takes the free partitions <┘
                                             ├ all were free: STABLE
                                             └ some are owned: UNRELEASED_PARTITIONS, then again

Only unowned partitions are assigned, and ownership ends with a confirmed revocation. A partition therefore
never has two owners. A member keeps its epoch while it must revoke, so no two members own a partition in the
same epoch.
"""

from collections.abc import Callable
from typing import assert_never

import msgspec

from coordinator.group.consumer.members import CurrentAssignment, MemberState, PartitionSet
from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import ErrorCode, KafkaError


class MemberTarget(msgspec.Struct, frozen=True):
    """A member's target assignment and its epoch."""

    epoch: int
    assignment: PartitionSet


def reconcile(
    progress: CurrentAssignment,
    target: MemberTarget,
    owned: PartitionSet | None,
    is_free: Callable[[TopicIdPartition], bool],
) -> CurrentAssignment:
    """The member's next state, or `progress` itself if nothing changes.

    `owned` has the partitions that the member reports, or None. Raises KafkaError(FENCED_MEMBER_EPOCH) for a
    state that a later release wrote.
    """
    match progress.state:
        case MemberState.STABLE:
            if progress.epoch == target.epoch:
                return progress
            return _advance(progress, progress.epoch, target, owned, is_free)
        case MemberState.UNREVOKED_PARTITIONS:
            if owned is None or owned & progress.revoking:
                return progress
            return _advance(progress, progress.epoch, target, owned, is_free)
        case MemberState.UNRELEASED_PARTITIONS:
            return _advance(progress, progress.epoch, target, owned, is_free)
        case MemberState.UNKNOWN:
            if owned is None or owned:
                raise KafkaError(ErrorCode.FENCED_MEMBER_EPOCH, "the member's state is not known here")
            return _advance(progress, target.epoch, target, owned, is_free)
        case _:
            assert_never(progress.state)


def _advance(
    progress: CurrentAssignment,
    epoch: int,
    target: MemberTarget,
    owned: PartitionSet | None,
    is_free: Callable[[TopicIdPartition], bool],
) -> CurrentAssignment:
    """Advance a member that has no pending revocation."""
    kept = progress.assigned & target.assignment
    revoking = progress.assigned - kept
    if revoking and (owned is None or owned & revoking):
        return progress.moved(epoch, MemberState.UNREVOKED_PARTITIONS, kept, revoking)
    missing = target.assignment - kept
    # Partitions that this member has just revoked can be reassigned to it at once.
    taken = frozenset(
        partition for partition in missing if partition in progress.revoking or is_free(partition)
    )
    state = MemberState.STABLE if taken == missing else MemberState.UNRELEASED_PARTITIONS
    return progress.moved(target.epoch, state, kept | taken, taken=taken)
