"""Commands and replies of KIP-848 groups, independent of API versions."""

import msgspec

from coordinator.group.consumer.members import ConsumerMember, CurrentAssignment, PartitionSet
from coordinator.group.topics import TopicFilter
from kafkawire.errors import ErrorCode


class ConsumerHeartbeat(msgspec.Struct, frozen=True):
    """A heartbeat. Epoch 0 joins, -1 leaves, and -2 is a static member's temporary leave.

    None, or a timeout of -1, means unchanged. An empty `regex` removes the expression. With `names_itself`,
    the client must provide its member id (KIP-1082). `may_describe` has the client's rights, if ACLs are on.
    """

    group_id: str
    member_id: str
    epoch: int
    instance_id: str | None = None
    rack_id: str | None = None
    rebalance_timeout_ms: int = -1
    topics: tuple[str, ...] | None = None
    regex: str | None = None
    assignor: str | None = None
    owned: PartitionSet | None = None
    client_id: str = ""
    client_host: str = ""
    names_itself: bool = True
    may_describe: TopicFilter | None = None

    @property
    def is_full(self) -> bool:
        """Whether all fields are set, which means that the member may not know its assignment."""
        subscribes = self.topics is not None or self.regex is not None
        return self.epoch == 0 or (self.rebalance_timeout_ms != -1 and subscribes and self.owned is not None)


class ConsumerHeartbeatReply(msgspec.Struct, frozen=True):
    """The reply to a heartbeat. `assignment` is None if unchanged."""

    member_id: str
    epoch: int
    interval_ms: int = 0
    assignment: PartitionSet | None = None


class DescribedConsumer(msgspec.Struct, frozen=True):
    """A member as an administrator sees it."""

    member: ConsumerMember
    progress: CurrentAssignment
    target: PartitionSet


class DescribedConsumerGroup(msgspec.Struct, frozen=True):
    """A KIP-848 group's description. It has no state if there is an error."""

    group_id: str
    state: str = ""
    epoch: int = 0
    target_epoch: int = 0
    assignor: str = ""
    members: tuple[DescribedConsumer, ...] = ()
    error: ErrorCode = ErrorCode.NONE
    message: str | None = None
