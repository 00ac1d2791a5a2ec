"""The subscription and the current assignment of a KIP-848 member."""

from collections.abc import Iterable, Mapping
from enum import IntEnum
from operator import itemgetter
from typing import Final

import msgspec

from coordinator.group.commands import Protocol
from kafkawire.aliases import TopicIdPartition

PartitionSet = frozenset[TopicIdPartition]

NOTHING: Final[PartitionSet] = frozenset()

JOINING: Final = 0
"""The epoch in a heartbeat that joins or rejoins."""
LEAVING: Final = -1
"""The epoch in a heartbeat that leaves."""
LEAVING_TEMPORARILY: Final = -2
"""The epoch of a static member that has left temporarily."""


class MemberState(IntEnum):
    """A member's reconciliation state."""

    STABLE = 0
    """The member has the target assignment of its epoch."""
    UNREVOKED_PARTITIONS = 1
    """The member must revoke partitions to reach the next epoch."""
    UNRELEASED_PARTITIONS = 2
    """The member waits for other members to revoke partitions."""
    UNKNOWN = 127
    """A later release wrote the record."""


class ClassicMember(msgspec.Struct, frozen=True):
    """The JoinGroup data of a member that uses the classic protocol."""

    session_timeout_ms: int
    protocols: tuple[Protocol, ...]


class ConsumerMember(msgspec.Struct, frozen=True):
    """A member's identity and subscription. `topics` are sorted; a `regex` is never empty."""

    member_id: str
    instance_id: str | None = None
    rack_id: str | None = None
    client_id: str = ""
    client_host: str = ""
    topics: tuple[str, ...] = ()
    regex: str | None = None
    rebalance_timeout_ms: int = -1
    assignor: str | None = None
    classic: ClassicMember | None = None


class CurrentAssignment(msgspec.Struct, frozen=True):
    """A member's current assignment.

    The member owns `assigned`, and `revoking` until it confirms the revocation. `previous_epoch` is also
    accepted, since a reply may have been lost.
    """

    epoch: int = 0
    previous_epoch: int = 0
    state: MemberState = MemberState.STABLE
    assigned: PartitionSet = NOTHING
    revoking: PartitionSet = NOTHING
    since: Mapping[TopicIdPartition, int] = msgspec.field(default_factory=dict)
    """The epochs in which partitions were assigned to the member, where that is not `epoch`."""

    def moved(
        self,
        epoch: int,
        state: MemberState,
        assigned: PartitionSet,
        revoking: PartitionSet = NOTHING,
        taken: PartitionSet = NOTHING,
    ) -> CurrentAssignment:
        """The member's next state, with the partitions in `taken` newly assigned."""
        usual = max(epoch, 0)
        before = max(self.epoch, 0)
        kept = (assigned | revoking) - taken
        since = {
            partition: known for partition in kept if (known := self.since.get(partition, before)) != usual
        }
        return CurrentAssignment(epoch, self.epoch, state, assigned, revoking, since)

    def without(self, partitions: PartitionSet) -> CurrentAssignment:
        """The member's state when it must also revoke these assigned partitions."""
        state = MemberState.UNREVOKED_PARTITIONS
        return self.moved(self.epoch, state, self.assigned - partitions, self.revoking | partitions)

    def owns(self, partition: TopicIdPartition) -> bool:
        """Whether the partition is in `owned`, without building that set."""
        return partition in self.assigned or partition in self.revoking

    def owned_since(self, partition: TopicIdPartition) -> int:
        """The epoch in which the member was assigned a partition that it owns."""
        return self.since.get(partition, max(self.epoch, 0))

    @property
    def owned(self) -> PartitionSet:
        """The partitions that no other member may get."""
        return self.assigned | self.revoking if self.revoking else self.assigned

    def is_at(self, target_epoch: int) -> bool:
        """Whether the member has reached this target."""
        return self.state is MemberState.STABLE and self.epoch == target_epoch


def by_topic(assignment: Iterable[TopicIdPartition]) -> dict[bytes, list[int]]:
    """Group partitions by topic, both sorted."""
    topics: dict[bytes, list[int]] = {}
    # Two sorts by plain keys are faster than one sort that compares tuples.
    for topic_id, partition in sorted(sorted(assignment, key=itemgetter(1)), key=itemgetter(0)):
        topics.setdefault(topic_id, []).append(partition)
    return topics
