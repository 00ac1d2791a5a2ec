"""Joins, leaves, expiries and rebalances, for the broker's log. Replay yields none, so a load is silent."""

from enum import StrEnum
from typing import Final, Protocol

import msgspec

CLASSIC: Final = "classic"
CONSUMER: Final = "consumer"
SHARE: Final = "share"


class Identified(Protocol):
    """A member of either protocol."""

    @property
    def member_id(self) -> str: ...
    @property
    def instance_id(self) -> str | None: ...
    @property
    def client_id(self) -> str: ...
    @property
    def client_host(self) -> str: ...


class JoinReason(StrEnum):
    """Why a member joined."""

    NEW = "new member"
    STATIC = "a static member returned"
    AGAIN = "the member gave up its partitions, and joined again"


class Departure(StrEnum):
    """Why a member left."""

    LEFT = "a request to leave"
    AWAY = "a static member stopped, and keeps its partitions for one session timeout"
    REMOVED = "an administrator removed the static member"
    FULL = "the group is full"


class Expiry(StrEnum):
    """The deadline that a member missed."""

    HEARTBEAT = "no heartbeat within the session timeout"
    RETURN = "a static member did not return within the session timeout"
    REVOKE = "partitions not revoked within the rebalance timeout"
    JOIN = "no JoinGroup within the rebalance timeout"
    SYNC = "no SyncGroup within the rebalance timeout"
    FIRST_REBALANCE = "the first rebalance of a new member did not end in time"
    PENDING = "a new member got its id, and did not join with that id"


class MemberEvent(msgspec.Struct, frozen=True):
    """A member joined, left or expired. `client_reason` is the client's own text (KIP-800)."""

    group_id: str
    reason: JoinReason | Departure | Expiry
    member_id: str
    instance_id: str | None = None
    client_id: str = ""
    client_host: str = ""
    client_reason: str = ""

    @classmethod
    def of(
        cls,
        group_id: str,
        member: Identified,
        reason: JoinReason | Departure | Expiry,
        client_reason: str = "",
    ) -> MemberEvent:
        """The event of a known member."""
        return cls(
            group_id=group_id,
            reason=reason,
            member_id=member.member_id,
            instance_id=member.instance_id,
            client_id=member.client_id,
            client_host=member.client_host,
            client_reason=client_reason,
        )

    @property
    def cause(self) -> str:
        """The event as the reason of a rebalance."""
        match self.reason:
            case JoinReason():
                return f"{self.member_id} joined"
            case Departure():
                return f"{self.member_id} left"
            case Expiry():
                return f"{self.member_id} expired"


class RebalanceBegan(msgspec.Struct, frozen=True):
    """The group needs a new assignment. `epoch` is the generation or group epoch of that assignment."""

    group_id: str
    protocol: str
    epoch: int
    reason: str


class GroupAssigned(msgspec.Struct, frozen=True):
    """The assignment of a generation or group epoch was written."""

    group_id: str
    protocol: str
    epoch: int
    members: int
    assignor: str


class GroupConverted(msgspec.Struct, frozen=True):
    """A group with members changed to `protocol`."""

    group_id: str
    protocol: str


class GroupTooLarge(msgspec.Struct, frozen=True):
    """A member or an assignment was refused: the classic group's record would have at least `size` bytes."""

    group_id: str
    members: int
    size: int
    limit: int


GroupEvent = MemberEvent | RebalanceBegan | GroupAssigned | GroupConverted | GroupTooLarge
