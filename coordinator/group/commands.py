"""Commands and replies of the group coordinator, independent of API versions. Times are milliseconds."""

from collections.abc import Mapping
from typing import NamedTuple

import msgspec

from coordinator.decision import TransactionOwner
from kafkawire.errors import ErrorCode

NO_GENERATION = -1
UNKNOWN_MEMBER = ""
"""The member id of a client that has no id yet."""


class Protocol(NamedTuple):
    """An assignment protocol that a member offers, with its metadata for the leader."""

    name: str
    metadata: bytes


class JoinGroup(msgspec.Struct, frozen=True):
    """Join or rejoin a group.

    With `requires_member_id`, a new client retries with an assigned id (KIP-394). With `skips_assignment`, a
    returning static leader can skip the assignment (KIP-814). `reason` is for the log (KIP-800).
    """

    group_id: str
    member_id: str
    instance_id: str | None
    client_id: str
    client_host: str
    session_timeout_ms: int
    rebalance_timeout_ms: int
    protocol_type: str
    protocols: tuple[Protocol, ...]
    requires_member_id: bool = True
    skips_assignment: bool = True
    reason: str = ""


class JoinedMember(NamedTuple):
    """A member in the leader's JoinGroup reply."""

    member_id: str
    instance_id: str | None
    metadata: bytes


class JoinReply(msgspec.Struct, frozen=True):
    """The result of a join. Only the leader gets `members`."""

    error: ErrorCode
    member_id: str
    generation: int = NO_GENERATION
    protocol_type: str | None = None
    protocol: str | None = None
    leader: str = UNKNOWN_MEMBER
    skip_assignment: bool = False
    members: tuple[JoinedMember, ...] = ()


class SyncGroup(msgspec.Struct, frozen=True):
    """Ask for a member's assignment. The leader sends all assignments."""

    group_id: str
    generation: int
    member_id: str
    instance_id: str | None = None
    protocol_type: str | None = None
    protocol: str | None = None
    assignments: Mapping[str, bytes] = msgspec.field(default_factory=dict)


class SyncReply(msgspec.Struct, frozen=True):
    """The assignment of the member that asked."""

    error: ErrorCode
    protocol_type: str | None = None
    protocol: str | None = None
    assignment: bytes = b""


class Heartbeat(msgspec.Struct, frozen=True):
    """Renew a member's session."""

    group_id: str
    generation: int
    member_id: str
    instance_id: str | None = None


class MemberIdentity(NamedTuple):
    """Identifies a member by member id, or a static member by instance id alone."""

    member_id: str
    instance_id: str | None = None


NO_MEMBER = MemberIdentity(UNKNOWN_MEMBER)
"""The identity of a client that is not a member."""


class LeaveGroup(msgspec.Struct, frozen=True):
    """Remove members from a group. `reason` is for the log (KIP-800)."""

    group_id: str
    members: tuple[MemberIdentity, ...]
    reason: str = ""


class LeaveReply(msgspec.Struct, frozen=True):
    """The result of LeaveGroup, with `members` in request order."""

    error: ErrorCode
    members: tuple[tuple[MemberIdentity, ErrorCode], ...] = ()


class NewOffset(NamedTuple):
    """A partition's offset to commit."""

    topic: str
    partition: int
    offset: int
    leader_epoch: int = -1
    metadata: str = ""


class CommitOffsets(msgspec.Struct, frozen=True):
    """Commit offsets, within a transaction if `producer` is set.

    In a KIP-848 group, `generation` is the member epoch. `retention_ms` is -1 for the broker's default. With
    `tells_missing_group`, the client knows member epochs and GROUP_ID_NOT_FOUND; older clients get
    ILLEGAL_GENERATION.
    """

    group_id: str
    offsets: tuple[NewOffset, ...]
    generation: int = NO_GENERATION
    member_id: str = UNKNOWN_MEMBER
    instance_id: str | None = None
    retention_ms: int = -1
    producer: TransactionOwner | None = None
    tells_missing_group: bool = True


class FetchOffsets(msgspec.Struct, frozen=True):
    """Ask for committed offsets. `topics` holds (topic, partitions), or is None for all topics.

    `member_id` and `member_epoch` are checked in KIP-848 groups.
    """

    group_id: str
    topics: tuple[tuple[str, tuple[int, ...]], ...] | None = None
    require_stable: bool = False
    member_id: str | None = None
    member_epoch: int = -1


class FetchedOffset(NamedTuple):
    """A partition's committed offset; `offset` is -1 without a commit."""

    partition: int
    offset: int
    leader_epoch: int
    metadata: str
    error: ErrorCode


FetchedOffsets = tuple[tuple[str, tuple[FetchedOffset, ...]], ...]
"""Fetched offsets by topic, in the order of the request."""


class DeleteOffsets(msgspec.Struct, frozen=True):
    """Delete committed offsets of topics that the group does not use."""

    group_id: str
    partitions: tuple[tuple[str, int], ...]


class DescribedMember(msgspec.Struct, frozen=True):
    """A member's description. Metadata and assignment are set only if the group is stable."""

    member_id: str
    instance_id: str | None
    client_id: str
    client_host: str
    metadata: bytes
    assignment: bytes


class DescribedGroup(msgspec.Struct, frozen=True):
    """A group's description. `state` is Kafka's state name; "Dead" if the group does not exist."""

    group_id: str
    state: str
    protocol_type: str = ""
    protocol: str = ""
    members: tuple[DescribedMember, ...] = ()
    error: ErrorCode = ErrorCode.NONE


class ListedGroup(NamedTuple):
    """A group in a list. `kind` is "classic" or "consumer"."""

    group_id: str
    protocol_type: str
    state: str
    kind: str
