"""Serves classic-protocol members of a KIP-848 group during a migration.

Such a member's generation is its member epoch. JoinGroup reconciles the member once and returns without
waiting for other members. SyncGroup returns the current assignment, and heartbeats trigger the next rejoin.
Error codes and their order follow Kafka's `GroupMetadataManager.classicGroup…ToConsumerGroup`.
"""

from collections.abc import Callable

from msgspec.structs import replace

from coordinator.decision import ShardDecision
from coordinator.group.classic.subscriptions import CONSUMER_PROTOCOL_TYPE, topic_count
from coordinator.group.commands import (
    UNKNOWN_MEMBER,
    Heartbeat,
    JoinGroup,
    JoinReply,
    LeaveGroup,
    LeaveReply,
    MemberIdentity,
    SyncGroup,
    SyncReply,
)
from coordinator.group.consumer.draft import Draft
from coordinator.group.consumer.group import ConsumerGroup
from coordinator.group.consumer.groups import ConsumerGroups
from coordinator.group.consumer.heartbeats import advance
from coordinator.group.consumer.members import (
    ClassicMember,
    ConsumerMember,
    CurrentAssignment,
    MemberState,
    PartitionSet,
    by_topic,
)
from coordinator.group.consumer.timeouts import Wait
from coordinator.group.events import Departure, MemberEvent
from coordinator.group.outcome import Effects
from coordinator.group.topics import KnownTopics
from kafkawire.consumer_protocol import (
    MalformedProtocolError,
    Subscription,
    read_subscription,
    write_assignment,
)
from kafkawire.errors import ErrorCode, KafkaError


class ClassicMembers:
    """Handles classic requests; `new_id` makes member ids.

    `downgrade(draft, now, now_ms)` converts the group to classic if a replaced static member was
    its last KIP-848 member, and returns whether it did.
    """

    def __init__(
        self,
        groups: ConsumerGroups,
        new_id: Callable[[], str],
        downgrade: Callable[[Draft, float, int], bool],
    ) -> None:
        self._groups = groups
        self._new_id = new_id
        self._downgrade = downgrade

    # -- JoinGroup --------------------------------------------------------------------------------

    def join(self, command: JoinGroup, now: float, now_ms: int) -> ShardDecision[JoinReply]:
        """Handle JoinGroup. Raises KafkaError."""
        group = self._groups.groups[command.group_id]
        self._groups.check_room(group, command.member_id, command.instance_id)
        names = [offer.name for offer in command.protocols]
        if command.protocol_type != CONSUMER_PROTOCOL_TYPE or not group.supports(names):
            raise KafkaError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
        is_new = command.member_id == UNKNOWN_MEMBER
        member_id = self._new_id() if is_new else command.member_id
        if is_new and command.instance_id is None and command.requires_member_id:
            return ShardDecision((), JoinReply(ErrorCode.MEMBER_ID_REQUIRED, member_id))
        out = Effects()
        draft = self._groups.draft(command.group_id, out)
        known = self._find(draft, member_id, command.instance_id, is_new=is_new)
        self._groups.topics.check_subscription(topic_count(command.protocols[0].metadata))
        subscription = _subscription_of(command)
        member = _joined(known, command, subscription)
        if is_new or member_id not in group.members:
            draft.note_arrival(member, command.reason)
        advance(draft, known, member, self._groups.config.assignors[0], now_ms)
        replaces = is_new and command.instance_id in group.static
        if replaces and self._downgrade(draft, now, now_ms):
            generation = draft.group.epoch
        else:
            self._groups.background.retarget(draft, now)
            draft.reconcile(member_id, owned_by(subscription, self._groups.topics))
            self._expect_sync(draft.group_id, member, now)
            generation = draft.group.progress_of(member_id).epoch
        protocol = command.protocols[0].name
        return out.decision(
            JoinReply(ErrorCode.NONE, member_id, generation, CONSUMER_PROTOCOL_TYPE, protocol)
        )

    @staticmethod
    def _find(draft: Draft, member_id: str, instance_id: str | None, *, is_new: bool) -> ConsumerMember:
        group = draft.group
        if instance_id is None:
            return group.members.get(member_id) or ConsumerMember(member_id)
        if not is_new:
            return group.check_member(member_id, instance_id)
        if instance_id not in group.static:
            return ConsumerMember(member_id)
        old = group.members[group.static[instance_id]]
        new = replace(old, member_id=member_id)
        draft.replace(old, new)
        return new

    def _expect_sync(self, group_id: str, member: ConsumerMember, now: float) -> None:
        timeouts = self._groups.timeouts
        timeouts.cancel(group_id, member.member_id, Wait.JOIN)
        timeouts.cancel(group_id, member.member_id, Wait.REVOKE)
        self._groups.renew_session(group_id, member, now)
        deadline = now + member.rebalance_timeout_ms / 1000
        timeouts.expect(group_id, member.member_id, Wait.SYNC, deadline)

    # -- SyncGroup, Heartbeat, LeaveGroup ---------------------------------------------------------

    def sync(self, command: SyncGroup, now: float, now_ms: int) -> ShardDecision[SyncReply]:
        """Handle SyncGroup. Raises KafkaError."""
        del now_ms
        group = self._groups.groups[command.group_id]
        member, classic = self._check(group, command)
        protocol = classic.protocols[0]
        if command.protocol_type not in (None, CONSUMER_PROTOCOL_TYPE) or command.protocol not in (
            None,
            protocol.name,
        ):
            raise KafkaError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
        progress = group.progress_of(member.member_id)
        if self._is_behind(group, progress, now) and progress.state is not MemberState.UNREVOKED_PARTITIONS:
            # A member that is revoking partitions has already joined in this rebalance.
            self._expect_join(group.group_id, member, now)
            raise KafkaError(ErrorCode.REBALANCE_IN_PROGRESS)
        self._groups.timeouts.cancel(group.group_id, member.member_id, Wait.SYNC)
        self._groups.renew_session(group.group_id, member, now)
        assignment = assignment_for(progress.assigned, protocol.metadata, self._groups.topics)
        reply = SyncReply(ErrorCode.NONE, command.protocol_type, command.protocol, assignment)
        return ShardDecision((), reply)

    def heartbeat(self, command: Heartbeat, now: float) -> ErrorCode:
        """Return NONE, or REBALANCE_IN_PROGRESS if the member must rejoin. Other errors raise KafkaError."""
        group = self._groups.groups[command.group_id]
        member, _ = self._check(group, command)
        self._groups.renew_session(group.group_id, member, now)
        progress = group.progress_of(member.member_id)
        if (
            self._is_behind(group, progress, now)
            or progress.state is MemberState.UNREVOKED_PARTITIONS
            or (progress.state is MemberState.UNRELEASED_PARTITIONS and _is_released(group, member, progress))
        ):
            self._expect_join(group.group_id, member, now)
            return ErrorCode.REBALANCE_IN_PROGRESS
        return ErrorCode.NONE

    def _is_behind(self, group: ConsumerGroup, progress: CurrentAssignment, now: float) -> bool:
        """Whether joining again would give the member a newer epoch."""
        if progress.epoch < group.target_epoch:
            return True
        return progress.epoch < group.epoch and not self._groups.background.must_wait(group.group_id, now)

    def _expect_join(self, group_id: str, member: ConsumerMember, now: float) -> None:
        deadline = now + member.rebalance_timeout_ms / 1000
        self._groups.timeouts.expect_once(group_id, member.member_id, Wait.JOIN, deadline)

    @staticmethod
    def _check(group: ConsumerGroup, command: SyncGroup | Heartbeat) -> tuple[ConsumerMember, ClassicMember]:
        member = group.check_member(command.member_id, command.instance_id)
        if member.classic is None:
            raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)
        if group.progress_of(member.member_id).epoch != command.generation:
            raise KafkaError(ErrorCode.ILLEGAL_GENERATION)
        return member, member.classic

    def leave(self, command: LeaveGroup, now: float, now_ms: int) -> ShardDecision[LeaveReply]:
        """Remove members, with an error code for each.

        An administrator can remove members of either protocol.
        """
        group = self._groups.groups[command.group_id]
        out = Effects()
        gone: dict[str, MemberEvent] = {}
        results = []
        for identity in command.members:
            try:
                member = group.members[_leaving(group, identity)]
            except KafkaError as error:
                results.append((identity, error.code))
            else:
                reason = Departure.REMOVED if identity.member_id == UNKNOWN_MEMBER else Departure.LEFT
                gone[member.member_id] = MemberEvent.of(group.group_id, member, reason, command.reason)
                results.append((identity, ErrorCode.NONE))
        if gone:
            self._groups.evict(self._groups.draft(command.group_id, out), list(gone.values()), now, now_ms)
        return out.decision(LeaveReply(ErrorCode.NONE, tuple(results)))


def _leaving(group: ConsumerGroup, identity: MemberIdentity) -> str:
    member_id = identity.member_id
    if member_id == UNKNOWN_MEMBER and identity.instance_id is not None:
        # An administrator removes a static member by its instance id.
        member_id = group.static.get(identity.instance_id, UNKNOWN_MEMBER)
    return group.check_member(member_id, identity.instance_id).member_id


def _is_released(group: ConsumerGroup, member: ConsumerMember, progress: CurrentAssignment) -> bool:
    """Whether other members have released all partitions that the member waits for."""
    missing = group.target_of(member.member_id).assignment - progress.assigned
    return all(map(group.is_free, missing))


def _subscription_of(command: JoinGroup) -> Subscription:
    # A consumer sends the same subscription for each of its protocols.
    try:
        return read_subscription(command.protocols[0].metadata)
    except MalformedProtocolError as error:
        raise KafkaError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL, str(error)) from error


def _joined(known: ConsumerMember, command: JoinGroup, subscription: Subscription) -> ConsumerMember:
    return ConsumerMember(
        member_id=known.member_id,
        instance_id=known.instance_id if command.instance_id is None else command.instance_id,
        rack_id=subscription.rack_id or known.rack_id,
        client_id=command.client_id,
        client_host=command.client_host,
        topics=tuple(sorted(set(subscription.topics))),
        regex=None,
        rebalance_timeout_ms=command.rebalance_timeout_ms,
        assignor=known.assignor,
        classic=ClassicMember(command.session_timeout_ms, command.protocols),
    )


def owned_by(subscription: Subscription, topics: KnownTopics) -> PartitionSet:
    """The partitions of existing topics that a consumer reports as owned."""
    return frozenset(
        (topic.topic_id, partition)
        for name, partitions in subscription.owned
        if (topic := topics.get(name)) is not None
        for partition in partitions
    )


def assignment_for(assignment: PartitionSet, metadata: bytes, topics: KnownTopics) -> bytes:
    """Encode an assignment for a consumer that subscribed with `metadata`.

    Raises KafkaError(UNKNOWN_SERVER_ERROR) if the metadata are malformed.
    """
    try:
        version = read_subscription(metadata).version
    except MalformedProtocolError as error:
        raise KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR, str(error)) from error
    named = [(topics.name_of(topic_id), tuple(numbers)) for topic_id, numbers in by_topic(assignment).items()]
    return write_assignment(tuple((name, numbers) for name, numbers in named if name is not None), version)
