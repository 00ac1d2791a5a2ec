"""Routes requests by a group's protocol, and converts groups between the protocols.

    classic ──a member joins by ConsumerGroupHeartbeat──> KIP-848, with embedded classic members
            <──only classic members remain──

An empty group converts as soon as a member of the other protocol joins. Source: Kafka's
`GroupMetadataManager.convertToConsumerGroup`, `convertToClassicGroup`.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from coordinator.decision import LogRecord, ShardDecision, size_of
from coordinator.group.classic.group import STABLE, ClassicGroup, Empty, Stable
from coordinator.group.classic.group import ClassicGroupMember as JoinedMember
from coordinator.group.classic.groups import ClassicGroups
from coordinator.group.classic.subscriptions import CONSUMER_PROTOCOL_TYPE, topic_count
from coordinator.group.commands import UNKNOWN_MEMBER, JoinGroup, JoinReply
from coordinator.group.consumer.classic_members import ClassicMembers, assignment_for
from coordinator.group.consumer.commands import ConsumerHeartbeat, ConsumerHeartbeatReply
from coordinator.group.consumer.config import MigrationPolicy
from coordinator.group.consumer.draft import FIRST_EPOCH, Draft
from coordinator.group.consumer.group import ConsumerGroup
from coordinator.group.consumer.groups import ConsumerGroupContext, ConsumerGroups
from coordinator.group.consumer.heartbeats import check_heartbeat, leaves
from coordinator.group.consumer.members import (
    JOINING,
    ClassicMember,
    ConsumerMember,
    CurrentAssignment,
    PartitionSet,
)
from coordinator.group.consumer.records import (
    MemberChange,
    ProgressChange,
    TargetChange,
)
from coordinator.group.events import CLASSIC, CONSUMER, GroupConverted, MemberEvent
from coordinator.group.formats import encode_group_key
from coordinator.group.outcome import Effects
from coordinator.group.topics import KnownTopics
from kafkawire.consumer_protocol import (
    EmbeddedAssignment,
    MalformedProtocolError,
    Subscription,
    read_assignment,
    read_subscription,
)
from kafkawire.errors import ErrorCode, KafkaError


class Migration:
    """Holds a shard's KIP-848 groups, and converts between them and its classic groups."""

    def __init__(self, classic: ClassicGroups, context: ConsumerGroupContext) -> None:
        self.consumer = ConsumerGroups(context, self._evicted, classic.room)
        self.members = ClassicMembers(self.consumer, context.new_id, self._replaced)
        self._classic = classic
        self._policy = context.config.migration_policy

    # -- routing ----------------------------------------------------------------------------------

    def heartbeat(
        self, command: ConsumerHeartbeat, now: float, now_ms: int
    ) -> ShardDecision[ConsumerHeartbeatReply]:
        """Handle a KIP-848 heartbeat, which may convert a classic group.

        Raises KafkaError: see `check_heartbeat`, `ConsumerGroups.heartbeat` and `leave`; GROUP_ID_NOT_FOUND
        for an unknown or unconvertible group.
        """
        check_heartbeat(command, self.consumer.config, self.consumer.topics)
        out = Effects()
        if self.consumer.has(command.group_id):
            draft = self.consumer.draft(command.group_id, out)
            serve = self.consumer.leave if leaves(command) else self.consumer.heartbeat
            return out.decision(serve(draft, command, now, now_ms))
        if command.epoch != JOINING:
            raise _not_found(command.group_id, "is not a consumer group")
        group = self._classic.groups.get(command.group_id)
        draft = self._upgraded(command.group_id, group, out)
        moved = list(draft.group.members.values())
        reply = self.consumer.heartbeat(draft, command, now, now_ms)
        if not self._fits(out.records):
            self.consumer.background.forget(command.group_id)
            raise KafkaError(ErrorCode.GROUP_MAX_SIZE_REACHED)
        if group is not None:
            self._ask_to_rejoin(group, out)
        for member in moved:
            self.consumer.renew_session(command.group_id, member, now)
        return out.decision(reply)

    def heartbeat_unwritten(
        self, command: ConsumerHeartbeat, now: float, now_ms: int
    ) -> ConsumerHeartbeatReply | None:
        """Handle a heartbeat while the log is unwritable; None if it needs a change.

        Raises KafkaError as `heartbeat`.
        """
        check_heartbeat(command, self.consumer.config, self.consumer.topics)
        if command.epoch == JOINING or leaves(command) or not self.consumer.has(command.group_id):
            return None
        return self.consumer.heartbeat_unwritten(command, now, now_ms)

    def join(self, command: JoinGroup, now: float, now_ms: int) -> ShardDecision[JoinReply]:
        """Handle JoinGroup for a KIP-848 group. An empty group becomes classic. Raises KafkaError."""
        self._classic.check_join(command)
        if not self.consumer.is_empty(command.group_id):
            return self._join_members(command, now, now_ms)
        decision = self._classic.join(command, now, now_ms)
        if isinstance(decision.reply, JoinReply) and decision.reply.error is ErrorCode.GROUP_MAX_SIZE_REACHED:
            return decision
        out = Effects()
        self.consumer.delete(command.group_id, out)
        return replace(decision, records=(*out.records, *decision.records))

    def _join_members(self, command: JoinGroup, now: float, now_ms: int) -> ShardDecision[JoinReply]:
        """Join a KIP-848 group that has members. A refusal names no member, as in Kafka."""
        if self._policy is MigrationPolicy.DISABLED:  # the group could never get back to one protocol
            return ShardDecision((), JoinReply(ErrorCode.INCONSISTENT_GROUP_PROTOCOL, UNKNOWN_MEMBER))
        try:
            self._check_room(sum(len(protocol.metadata) for protocol in command.protocols))
            return self.members.join(command, now, now_ms)
        except KafkaError as error:
            return ShardDecision((), JoinReply(error.code, UNKNOWN_MEMBER))

    # -- from classic -----------------------------------------------------------------------------

    def _upgraded(self, group_id: str, group: ClassicGroup | None, out: Effects) -> Draft:
        """Convert a classic group to KIP-848. A missing or empty group gives an empty group."""
        if group is not None:
            out.write(encode_group_key(group_id), None)
        if group is None or isinstance(group.state, Empty):
            draft = self.consumer.draft(group_id, out)
            draft.create()
            return draft
        if not self._policy.upgrades:
            raise _not_found(group_id, "is a classic group, and upgrades are disabled")
        if not group.uses_consumer_protocol:
            raise _not_found(group_id, "is a classic group, and does not use the consumer protocol")
        if len(group.members) > self.consumer.config.max_size:
            raise _not_found(group_id, "is a classic group with too many members")
        self._check_room(group.metadata_bytes.total())
        try:
            members, assignments = _embedded(group, self.consumer.topics)
        except MalformedProtocolError as error:
            raise _not_found(group_id, f"is a classic group that cannot be upgraded: {error}") from error
        return self._moved(group, members, assignments, out)

    def _moved(
        self,
        group: ClassicGroup,
        members: list[ConsumerMember],
        assignments: dict[str, PartitionSet],
        out: Effects,
    ) -> Draft:
        """Convert the members, with the assignments of the last classic generation."""
        group_id = group.group_id
        generation = group.generation
        draft = self.consumer.draft(group_id, out)
        for member in members:
            draft.write(MemberChange(group_id, member.member_id, member))
        # A rebalancing group has no valid assignment. Without a hash, the next check of its topics assigns.
        is_assigned = isinstance(group.state, Stable)
        metadata_hash = self.consumer.topics.hash_of(draft.group.subscribed()) if is_assigned else 0
        draft.create(max(generation, FIRST_EPOCH), metadata_hash)
        out.note(GroupConverted(group_id, CONSUMER))
        for member_id, assignment in assignments.items():
            draft.write(TargetChange(group_id, member_id, assignment))
        for member_id, assignment in assignments.items():
            progress = CurrentAssignment(generation, generation, assigned=assignment)
            draft.write(ProgressChange(group_id, member_id, progress))
        return draft

    def _fits(self, records: list[LogRecord]) -> bool:
        """Whether the records fit into a batch. This must be known before any state changes."""
        return size_of(records) <= self._classic.room()

    def _check_room(self, size: int) -> None:
        """Raise KafkaError(GROUP_MAX_SIZE_REACHED) if `size` bytes of subscriptions cannot be stored.

        Call this before parsing the subscriptions, which could take seconds.
        """
        if size > self._classic.room():
            raise KafkaError(ErrorCode.GROUP_MAX_SIZE_REACHED)

    def _ask_to_rejoin(self, group: ClassicGroup, out: Effects) -> None:
        """Make the members that wait for the classic rebalance rejoin."""
        for member_id in tuple(group.members):
            self._classic.rebalancing.fail_waiting_requests(
                group, member_id, ErrorCode.REBALANCE_IN_PROGRESS, out
            )

    # -- to classic -------------------------------------------------------------------------------

    def _evicted(self, draft: Draft, departures: Sequence[MemberEvent], now: float, now_ms: int) -> None:
        """See `ConsumerGroups`."""
        group = draft.group
        gone = {departure.member_id for departure in departures}
        if 0 < len(group.members) - len(gone) <= group.classic_count:
            left = [member for member in group.members.values() if member.member_id not in gone]
            if self._downgraded(draft, left, departures[0].cause, now, now_ms):
                return
        draft.evict(departures, now_ms)

    def _replaced(self, draft: Draft, now: float, now_ms: int) -> bool:
        """See `ClassicMembers`."""
        reason = "the assignment is out of date" if draft.group.epoch > draft.group.target_epoch else None
        return self._downgraded(draft, list(draft.group.members.values()), reason, now, now_ms)

    def _downgraded(
        self, draft: Draft, members: list[ConsumerMember], reason: str | None, now: float, now_ms: int
    ) -> bool:
        """Convert to a classic group of `members`; return False if that is impossible.

        With a `reason`, the classic group rebalances.
        """
        if not self._can_downgrade(members):
            return False
        try:
            group = self._as_classic(draft.group, members, now_ms)
        except KafkaError:  # too large, or a member's metadata under the elected protocol is malformed
            return False
        rebalancing = self._classic.rebalancing
        out = Effects()
        draft.delete(out)
        rebalancing.write(group, out, must_rebalance=reason is not None)
        records = draft.out.records + out.records
        if not self._fits(records):
            return False
        draft.out.records = records
        self._classic.put(group)
        for member in group.members.values():
            rebalancing.renew_session(group, member, now)
        draft.out.note(GroupConverted(group.group_id, CLASSIC))
        if reason is not None:
            rebalancing.prepare(group, reason, draft.out, now, now_ms)
        return True

    def _can_downgrade(self, members: list[ConsumerMember]) -> bool:
        return (
            self._policy.downgrades
            and all(member.classic is not None for member in members)
            and len(members) <= self._classic.config.max_size
        )

    def _as_classic(self, group: ConsumerGroup, members: list[ConsumerMember], now_ms: int) -> ClassicGroup:
        classic = ClassicGroup(group.group_id, since_ms=now_ms, state=STABLE, generation=group.epoch)
        classic.protocol_type = CONSUMER_PROTOCOL_TYPE
        for member in members:
            assert member.classic is not None
            classic.add(
                JoinedMember(
                    member_id=member.member_id,
                    instance_id=member.instance_id,
                    client_id=member.client_id,
                    client_host=member.client_host,
                    session_timeout_ms=member.classic.session_timeout_ms,
                    rebalance_timeout_ms=member.rebalance_timeout_ms,
                    protocols=member.classic.protocols,
                )
            )
        classic.protocol = classic.elected_protocol()
        self._check_room(classic.least_size)
        classic.topics = classic.subscribed()
        for joined in classic.members.values():
            target = group.target_of(joined.member_id).assignment
            metadata = joined.metadata(classic.protocol)
            classic.assign(joined, assignment_for(target, metadata, self.consumer.topics))
        return classic


def _not_found(group_id: str, reason: str) -> KafkaError:
    return KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {group_id} {reason}.")


def _embedded(
    group: ClassicGroup, topics: KnownTopics
) -> tuple[list[ConsumerMember], dict[str, PartitionSet]]:
    """The members of a classic group with their assignments.

    Raises MalformedProtocolError, also for a lossy conversion: assignor user data, or a partition with
    several owners.
    """
    members: list[ConsumerMember] = []
    assignments: dict[str, PartitionSet] = {}
    taken: set[tuple[bytes, int]] = set()
    for joined in group.members.values():
        metadata = joined.metadata(group.protocol) or joined.protocols[0].metadata
        topics.check_subscription(topic_count(metadata))
        subscription = read_subscription(metadata)
        given = read_assignment(joined.assignment)
        assignment = _assigned(given, topics)
        if not taken.isdisjoint(assignment):
            raise MalformedProtocolError("a partition is assigned to several members")
        taken |= assignment
        members.append(_as_member(joined, subscription))
        assignments[joined.member_id] = assignment
    return members, assignments


def _assigned(given: EmbeddedAssignment, topics: KnownTopics) -> PartitionSet:
    if given.user_data:
        raise MalformedProtocolError("a custom assignor left user data")
    return frozenset(
        (topic.topic_id, partition)
        for name, partitions in given.owned
        if (topic := topics.get(name)) is not None
        for partition in partitions
    )


def _as_member(joined: JoinedMember, subscription: Subscription) -> ConsumerMember:
    return ConsumerMember(
        joined.member_id,
        joined.instance_id,
        subscription.rack_id,
        joined.client_id,
        joined.client_host,
        tuple(sorted(set(subscription.topics))),
        rebalance_timeout_ms=joined.rebalance_timeout_ms,
        classic=ClassicMember(joined.session_timeout_ms, joined.protocols),
    )
