"""Validates and applies the heartbeats of KIP-848 groups.

Error codes and their order follow Kafka's `GroupMetadataManager.consumerGroupHeartbeat`.
"""

from msgspec.structs import replace

from coordinator.group.consumer.commands import ConsumerHeartbeat
from coordinator.group.consumer.config import ConsumerGroupConfig
from coordinator.group.consumer.draft import Draft
from coordinator.group.consumer.members import (
    JOINING,
    LEAVING,
    LEAVING_TEMPORARILY,
    ConsumerMember,
    CurrentAssignment,
)
from coordinator.group.formats import storable
from coordinator.group.topics import KnownTopics
from coordinator.patterns import compiled
from kafkawire.errors import ErrorCode, KafkaError


def check_heartbeat(command: ConsumerHeartbeat, config: ConsumerGroupConfig, topics: KnownTopics) -> None:
    """Validate a heartbeat's fields.

    Raises KafkaError: INVALID_REQUEST, UNSUPPORTED_ASSIGNOR, INVALID_REGULAR_EXPRESSION.
    """
    if command.group_id == "":
        raise _invalid("GroupId can't be empty.")
    if command.instance_id == "":
        raise _invalid("InstanceId can't be empty.")
    if command.rack_id == "":
        raise _invalid("RackId can't be empty.")
    if command.member_id == "" and (command.names_itself or command.epoch != JOINING):
        raise _invalid("MemberId can't be empty.")
    if command.epoch < LEAVING_TEMPORARILY:
        raise _invalid(f"MemberEpoch is {command.epoch}, but must be greater than or equal to -2.")
    if command.epoch == LEAVING_TEMPORARILY and command.instance_id is None:
        raise _invalid("InstanceId can't be null.")
    if command.epoch == JOINING:
        _check_joining(command)
    if command.assignor is not None and command.assignor not in config.assignors:
        raise KafkaError(
            ErrorCode.UNSUPPORTED_ASSIGNOR,
            f"ServerAssignor {command.assignor} is not supported. "
            f"Supported assignors: {', '.join(config.assignors)}.",
        )
    if command.topics:
        topics.check_subscription(len(command.topics))
    if command.regex:
        compiled(command.regex)


def _check_joining(command: ConsumerHeartbeat) -> None:
    if command.rebalance_timeout_ms == -1:
        raise _invalid("RebalanceTimeoutMs must be provided in first request.")
    if command.owned is None or command.owned:
        raise _invalid("TopicPartitions must be empty when (re-)joining.")
    # An empty list is valid: the member has no subscription yet.
    if command.topics is None and command.regex is None:
        raise _invalid(
            "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining."
        )


def _invalid(message: str) -> KafkaError:
    return KafkaError(ErrorCode.INVALID_REQUEST, message)


def find_member(draft: Draft, command: ConsumerHeartbeat, member_id: str) -> ConsumerMember:
    """Find or create the heartbeat's member.

    A returning static member replaces its predecessor. Raises KafkaError: UNKNOWN_MEMBER_ID,
    FENCED_MEMBER_EPOCH, FENCED_INSTANCE_ID, UNRELEASED_INSTANCE_ID.
    """
    group = draft.group
    if command.epoch != JOINING:
        member = group.check_member(member_id, command.instance_id)
        check_epoch(group.progress_of(member_id), command)
        return member
    if command.instance_id is not None and command.instance_id in group.static:
        return _rejoin_static(draft, group.members[group.static[command.instance_id]], member_id)
    return group.members.get(member_id) or ConsumerMember(member_id)


def _rejoin_static(draft: Draft, old: ConsumerMember, member_id: str) -> ConsumerMember:
    left = draft.group.progress_of(old.member_id).epoch == LEAVING_TEMPORARILY
    if old.member_id == member_id and not left:
        return old
    if not left and old.classic is None:
        raise KafkaError(
            ErrorCode.UNRELEASED_INSTANCE_ID,
            f"instance id {old.instance_id} is owned by member {old.member_id}",
        )
    new = replace(old, member_id=member_id)
    draft.replace(old, new)
    return new


def check_epoch(progress: CurrentAssignment, command: ConsumerHeartbeat) -> None:
    """Raise KafkaError(FENCED_MEMBER_EPOCH) for a wrong epoch.

    A reply may have been lost, so the previous epoch is accepted if the member owns only currently assigned
    partitions.
    """
    if command.epoch == progress.epoch:
        return
    missed_reply = (
        command.epoch < progress.epoch
        and command.epoch == progress.previous_epoch
        and command.owned is not None
        and command.owned <= progress.assigned
    )
    if not missed_reply:
        raise KafkaError(
            ErrorCode.FENCED_MEMBER_EPOCH,
            f"the member's epoch is {progress.epoch}, not {command.epoch}; "
            "it must abandon all its partitions and rejoin",
        )


def updated(member: ConsumerMember, command: ConsumerHeartbeat) -> ConsumerMember:
    """The member, updated from the heartbeat."""
    topics = member.topics if command.topics is None else tuple(sorted(set(command.topics)))
    timeout = command.rebalance_timeout_ms
    return ConsumerMember(
        member.member_id,
        member.instance_id if command.instance_id is None else command.instance_id,
        member.rack_id if command.rack_id is None else command.rack_id,
        storable(command.client_id),
        command.client_host,
        topics,
        member.regex if command.regex is None else command.regex or None,
        member.rebalance_timeout_ms if timeout == -1 else timeout,
        member.assignor if command.assignor is None else command.assignor,
    )


def advance(
    draft: Draft, before: ConsumerMember, after: ConsumerMember, default_assignor: str, now_ms: int
) -> None:
    """Write the member's subscription, and start a new epoch if the member or the topics require it."""
    reason = draft.put_member(before, after, default_assignor)
    if reason or draft.has_unchecked_topics:
        draft.check_topics(now_ms, reason)


def leaves(command: ConsumerHeartbeat) -> bool:
    """Whether the heartbeat leaves the group, temporarily or for good."""
    return command.epoch in (LEAVING, LEAVING_TEMPORARILY)
