"""A classic group's members and state (Kafka's `ClassicGroup`)."""

from collections import Counter
from typing import Final

import msgspec

from coordinator.decision import PendingReply
from coordinator.group.classic.memory import HeldBytes, member_bytes
from coordinator.group.classic.subscriptions import CONSUMER_PROTOCOL_TYPE, subscribed_topics
from coordinator.group.commands import NO_MEMBER, JoinedMember, JoinGroup, MemberIdentity, Protocol
from coordinator.group.events import Departure, Expiry, MemberEvent
from coordinator.group.formats import GroupValue, MemberValue
from kafkawire.errors import ErrorCode, KafkaError


class Empty(msgspec.Struct, frozen=True):
    """The group has no members, and may have offsets."""

    name = "Empty"


class PreparingRebalance(msgspec.Struct, frozen=True):
    """Members must rejoin.

    A previously empty group delays its first rebalance while new members arrive, for up to `initial_left`
    more seconds; otherwise `initial_left` is None. `newcomers` is whether a member arrived during the current
    delay.
    """

    initial_left: float | None = None
    newcomers: bool = False

    name = "PreparingRebalance"


class CompletingRebalance(msgspec.Struct, frozen=True):
    """All members have joined, and wait for the leader's assignment."""

    name = "CompletingRebalance"


class Stable(msgspec.Struct, frozen=True):
    """The assignment is available to all members."""

    name = "Stable"


class Removed(msgspec.Struct, frozen=True):
    """The group was deleted."""

    name = "Dead"


ClassicState = Empty | PreparingRebalance | CompletingRebalance | Stable | Removed

EMPTY: Final = Empty()
COMPLETING: Final = CompletingRebalance()
STABLE: Final = Stable()
DEAD: Final = Removed()


_MEMBER_OVERHEAD: Final = 24
"""Bytes of a member in the group's record besides its strings: their lengths, and two timeouts."""


def metadata_sizes(protocols: tuple[Protocol, ...]) -> dict[str, int]:
    """The size of a member's metadata for each protocol. The first entry of a repeated protocol counts."""
    return {offer.name: len(offer.metadata) for offer in reversed(protocols)}


class ClassicGroupMember(msgspec.Struct):
    """A member of a classic group.

    A member `is_new` until its first rebalance ends. A new member lacks its id and sends no heartbeats.
    """

    member_id: str
    instance_id: str | None
    client_id: str
    client_host: str
    session_timeout_ms: int
    rebalance_timeout_ms: int
    protocols: tuple[Protocol, ...]
    assignment: bytes = b""
    is_new: bool = False

    def metadata(self, protocol: str | None) -> bytes:
        """The member's metadata for `protocol`; empty if the protocol is not offered."""
        return next((offer.metadata for offer in self.protocols if offer.name == protocol), b"")

    def matches(self, protocols: tuple[Protocol, ...]) -> bool:
        """Whether the member offers exactly these protocols."""
        return self.protocols == protocols

    def size(self) -> int:
        """The member's bytes in the group's record, without protocol metadata and assignment."""
        names = (self.member_id, self.instance_id or "", self.client_id, self.client_host)
        return _MEMBER_OVERHEAD + sum(map(len, names))

    def memory(self) -> int:
        """See `member_bytes`."""
        return member_bytes(self.client_id, self.instance_id, self.protocols)


class ClassicGroup(msgspec.Struct):
    """A group, with its members in joining order.

    `pending` members got an id and have not rejoined with it. `joining` and `syncing` members wait for a
    reply. `unsynced` members have not sent SyncGroup yet.
    """

    group_id: str
    since_ms: int = -1
    state: ClassicState = EMPTY
    generation: int = 0
    protocol_type: str | None = None
    protocol: str | None = None
    leader: str | None = None
    members: dict[str, ClassicGroupMember] = msgspec.field(default_factory=dict)
    static: dict[str, str] = msgspec.field(default_factory=dict)
    pending: set[str] = msgspec.field(default_factory=set)
    joining: dict[str, PendingReply] = msgspec.field(default_factory=dict)
    syncing: dict[str, PendingReply] = msgspec.field(default_factory=dict)
    unsynced: set[str] = msgspec.field(default_factory=set)
    offered: Counter[str] = msgspec.field(default_factory=Counter)
    """The number of members that offer each protocol."""
    metadata_bytes: Counter[str] = msgspec.field(default_factory=Counter)
    """The total bytes of the members' metadata for each protocol."""
    size: int = 0
    """Sum of `ClassicGroupMember.size`. These three totals are maintained because every join needs them."""
    held: HeldBytes = msgspec.field(default_factory=HeldBytes)
    topics: frozenset[str] | None = None
    """The subscribed topics, or None if unknown."""
    written: bool = False
    """Whether the log has any record of this group, including offsets."""

    @classmethod
    def from_value(cls, group_id: str, value: GroupValue) -> ClassicGroup:
        """Restore a group from its record. A group with members is stable, unless it has no leader."""
        group = cls(group_id, since_ms=value.since_ms, generation=value.generation, written=True)
        group.protocol_type = value.protocol_type or None
        group.protocol = value.protocol
        for member in value.members:
            protocols = (Protocol(value.protocol or "", member.subscription),)
            group.add(
                ClassicGroupMember(
                    member_id=member.member_id,
                    instance_id=member.instance_id,
                    client_id=member.client_id,
                    client_host=member.client_host,
                    session_timeout_ms=member.session_timeout_ms,
                    rebalance_timeout_ms=member.rebalance_timeout_ms,
                    protocols=protocols,
                    assignment=member.assignment,
                )
            )
        group.leader = value.leader if value.leader in group.members else None
        if group.members and group.leader is None:
            group.leader = next(iter(group.members))
        group.state = STABLE if group.members else EMPTY
        if group.members and value.leader is None:
            group.state = PreparingRebalance()
        group.topics = group.subscribed()
        return group

    def value(self) -> GroupValue:
        """The group's record value."""
        members = tuple(
            MemberValue(
                member_id=member.member_id,
                instance_id=member.instance_id,
                client_id=member.client_id,
                client_host=member.client_host,
                rebalance_timeout_ms=member.rebalance_timeout_ms,
                session_timeout_ms=member.session_timeout_ms,
                subscription=member.metadata(self.protocol),
                assignment=member.assignment,
            )
            for member in self.members.values()
        )
        protocol_type = self.protocol_type or ""
        return GroupValue(protocol_type, self.generation, self.protocol, self.leader, self.since_ms, members)

    # -- queries ----------------------------------------------------------------------------------

    @property
    def uses_consumer_protocol(self) -> bool:
        return self.protocol_type == CONSUMER_PROTOCOL_TYPE

    @property
    def forgettable(self) -> bool:
        """Whether the group has neither members nor records."""
        return self.state == EMPTY and not self.members and not self.pending and not self.written

    @property
    def all_joined(self) -> bool:
        return len(self.joining) == len(self.members) and not self.pending

    @property
    def rebalance_timeout(self) -> float:
        """The longest rebalance timeout of all members, in seconds."""
        return max((member.rebalance_timeout_ms for member in self.members.values()), default=0) / 1000

    @property
    def least_size(self) -> int:
        """Bytes of the members in the group's record, without their assignments."""
        return self.size + self.metadata_bytes[self.protocol or ""]

    def is_full(self, command: JoinGroup, max_size: int) -> bool:
        """Whether the group has no room for the joining member.

        Pending members do not count: they may never return. A static member takes its predecessor's place.
        """
        member_id = self.static.get(command.instance_id or "", command.member_id)
        if isinstance(self.state, PreparingRebalance):
            return member_id not in self.joining and len(self.joining) >= max_size
        return member_id not in self.members and len(self.members) >= max_size

    def rejoining(self, command: JoinGroup) -> ClassicGroupMember | None:
        """The member that this join updates or replaces."""
        return self.members.get(self.static.get(command.instance_id or "", command.member_id))

    def least_size_with(self, command: JoinGroup) -> int:
        """Lower bound of the group record's bytes after this join: smallest protocol, no assignments."""
        known = self.rejoining(command)
        sizes_before = {} if known is None else metadata_sizes(known.protocols)
        others = len(self.members) - (known is not None)
        possible = [
            self.metadata_bytes[name] - sizes_before.get(name, 0) + size
            for name, size in metadata_sizes(command.protocols).items()
            if self.offered[name] - (name in sizes_before) == others
        ]
        return self.size - (0 if known is None else known.size()) + min(possible, default=0)

    def supports(self, protocol_type: str, protocols: tuple[Protocol, ...]) -> bool:
        """Whether a member with these protocols is compatible with the other members."""
        if not protocol_type or not protocols:
            return False
        if not self.members:
            return True
        if self.protocol_type != protocol_type:
            return False
        return any(self.offered[offer.name] == len(self.members) for offer in protocols)

    def elected_protocol(self) -> str:
        """The protocol that most members prefer, among the protocols that all offer."""
        candidates = {name for name, count in self.offered.items() if count == len(self.members)}
        votes: Counter[str] = Counter()
        for member in self.members.values():
            votes[next(offer.name for offer in member.protocols if offer.name in candidates)] += 1
        return votes.most_common(1)[0][0]

    def subscribed(self) -> frozenset[str] | None:
        """The subscribed topics; None for non-consumers or unreadable subscriptions."""
        if not self.uses_consumer_protocol:
            return None
        if self.members and self.protocol is None:
            return None
        return subscribed_topics(member.metadata(self.protocol) for member in self.members.values())

    def uses_topic(self, topic: str) -> bool:
        """Whether offsets of `topic` are in use. Consumers with unknown subscriptions use all topics."""
        return self.uses_consumer_protocol if self.topics is None else topic in self.topics

    def joined_members(self) -> tuple[JoinedMember, ...]:
        """The members as the leader's JoinGroup response lists them."""
        return tuple(
            JoinedMember(member.member_id, member.instance_id, member.metadata(self.protocol))
            for member in self.members.values()
        )

    def departure(self, member_id: str, reason: Departure | Expiry, client_reason: str = "") -> MemberEvent:
        """Describe the removal of a member, or of a pending member."""
        if member_id in self.members:
            return MemberEvent.of(self.group_id, self.members[member_id], reason, client_reason)
        return MemberEvent(self.group_id, reason, member_id, client_reason=client_reason)

    def check_member(self, member_id: str, instance_id: str | None) -> ClassicGroupMember:
        """Raise UNKNOWN_MEMBER_ID, or FENCED_INSTANCE_ID if another member has the instance id."""
        if instance_id is not None:
            known = self.static.get(instance_id)
            if known is None:
                raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)
            if known != member_id:
                raise KafkaError(ErrorCode.FENCED_INSTANCE_ID)
        member = self.members.get(member_id)
        if member is None:
            raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)
        return member

    def check_commit(
        self, generation: int, identity: MemberIdentity, *, transactional: bool
    ) -> ClassicGroupMember | None:
        """Validate a commit, and return its member, if any (`ClassicGroup.validateOffsetCommit`).

        Raises KafkaError.
        """
        empty = isinstance(self.state, Empty)
        if generation < 0 and empty:
            return None
        member = None
        if generation >= 0 or identity != NO_MEMBER:
            member = self.check_member(*identity)
            if generation != self.generation:
                raise KafkaError(ErrorCode.ILLEGAL_GENERATION)
        elif not transactional and not empty:
            raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)
        if not transactional and isinstance(self.state, CompletingRebalance):
            raise KafkaError(ErrorCode.REBALANCE_IN_PROGRESS)
        return member

    # -- changes ----------------------------------------------------------------------------------

    def transition_to(self, state: ClassicState, now_ms: int) -> None:
        """Change the state."""
        self.state = state
        self.since_ms = now_ms

    def add(self, member: ClassicGroupMember) -> None:
        """Add a member. The first member becomes the leader."""
        self.members[member.member_id] = member
        self._count(member, 1)
        self.pending.discard(member.member_id)
        if member.instance_id is not None:
            self.static[member.instance_id] = member.member_id
        if self.leader is None:
            self.leader = member.member_id

    def remove(self, member_id: str) -> ClassicGroupMember:
        """Remove a member, and pass on its leadership. The caller answers its waiting requests."""
        member = self.members.pop(member_id)
        self._count(member, -1)
        self.joining.pop(member_id, None)
        self.syncing.pop(member_id, None)
        self.unsynced.discard(member_id)
        if member.instance_id is not None and self.static.get(member.instance_id) == member_id:
            del self.static[member.instance_id]
        if self.leader == member_id:
            self.leader = next(iter(self.members), None)
        return member

    def rename(self, member: ClassicGroupMember, member_id: str) -> None:
        """Give a returning static member its new id."""
        self.members = {(member_id if other is member else key): other for key, other in self.members.items()}
        if self.leader == member.member_id:
            self.leader = member_id
        if member.member_id in self.unsynced:
            self.unsynced.discard(member.member_id)
            self.unsynced.add(member_id)
        self.size += len(member_id) - len(member.member_id)
        member.member_id = member_id
        if member.instance_id is not None:
            self.static[member.instance_id] = member_id

    def change(self, member: ClassicGroupMember, command: JoinGroup) -> None:
        """Update a rejoining member's protocols."""
        self._count(member, -1)
        member.protocols = command.protocols
        member.session_timeout_ms = command.session_timeout_ms
        member.rebalance_timeout_ms = command.rebalance_timeout_ms
        member.client_id = command.client_id
        member.client_host = command.client_host
        self._count(member, 1)

    def assign(self, member: ClassicGroupMember, assignment: bytes) -> None:
        """Set a member's assignment."""
        self.held.add(len(assignment) - len(member.assignment))
        member.assignment = assignment

    def _count(self, member: ClassicGroupMember, by: int) -> None:
        """Add a member to the totals, or subtract it."""
        self.size += by * member.size()
        self.held.add(by * (member.memory() + len(member.assignment)))
        for name, size in metadata_sizes(member.protocols).items():
            self.offered[name] += by
            self.metadata_bytes[name] += by * size
            if not self.offered[name]:
                del self.offered[name], self.metadata_bytes[name]

    def elect_joined_leader(self) -> bool:
        """Make a joined member the leader; return False if no member has joined."""
        if self.leader in self.joining:
            return True
        self.leader = next(
            (member_id for member_id in self.members if member_id in self.joining), self.leader
        )
        return self.leader in self.joining

    def begin_generation(self, now_ms: int, room: int) -> None:
        """Start the next generation with the members that have joined."""
        self.generation += 1
        self.unsynced = set(self.members)
        self.protocol = self.elected_protocol() if self.members else None
        self.transition_to(COMPLETING if self.members else EMPTY, now_ms)
        # Parsing subscriptions that are too large to be stored could take seconds.
        self.topics = self.subscribed() if self.least_size <= room else None
