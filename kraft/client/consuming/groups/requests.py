"""Requests of a group member that need no state beyond their arguments."""

from collections.abc import Callable, Iterable, Mapping
from uuid import UUID

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.consumer_protocol import Owned
from kafkawire.errors import ErrorCode
from kafkawire.frequent.group_traffic import CommittedPartition, CommittedTopic
from kafkawire.protocol.groups.join_group import JoinGroupRequest, JoinGroupResponse
from kafkawire.protocol.groups.leave_group import LeaveGroupRequest
from kafkawire.protocol.groups.offset_fetch import OffsetFetchRequest, OffsetFetchResponse
from kafkawire.protocol.groups.sync_group import SyncGroupRequest
from kraft.client.consuming.offset_lookup import Found, TopicPartition
from kraft.client.coordinators import Coordinator, top_error

_CONSUMER = "consumer"
_JOIN_GRACE = 5.0
"""Seconds to wait for a JoinGroup response beyond the rebalance timeout, as in Kafka's client.

Meanwhile the request is repeated after each request timeout, because the connection may have fallen silent.
"""


class SessionOptions(msgspec.Struct, frozen=True):
    """A member's names and timeouts. The subclass `GroupOptions` describes the fields."""

    group_id: str
    instance_id: str | None = None
    session_timeout: float = 45.0
    rebalance_timeout: float = 300.0
    heartbeat_interval: float = 3.0
    metadata_max_age: float = 300.0
    commit_timeout: float = 60.0


def by_topic(partitions: Iterable[TopicPartition]) -> Owned:
    """Group partition indexes by topic."""
    topics: dict[str, list[int]] = {}
    for topic, index in partitions:
        topics.setdefault(topic, []).append(index)
    return tuple((topic, tuple(indexes)) for topic, indexes in topics.items())


async def join_group(
    coordinator: Coordinator, options: SessionOptions, member_id: str, assignor: str, subscription: bytes
) -> JoinGroupResponse:
    """Send JoinGroup. Errors other than MEMBER_ID_REQUIRED raise KafkaError."""
    protocol = JoinGroupRequest.JoinGroupRequestProtocol(name=assignor, metadata=subscription)
    request = JoinGroupRequest(
        group_id=options.group_id,
        session_timeout_ms=int(options.session_timeout * 1000),
        rebalance_timeout_ms=int(options.rebalance_timeout * 1000),
        member_id=member_id,
        group_instance_id=options.instance_id,
        protocol_type=_CONSUMER,
        protocols=[protocol],
        reason=None,
    )
    timeout = options.rebalance_timeout + _JOIN_GRACE
    response: JoinGroupResponse = await coordinator.ask(ApiKey.JOIN_GROUP, request, _join_error, timeout)
    return response


def _join_error(response: JoinGroupResponse) -> ErrorCode:
    code = top_error(response)
    return ErrorCode.NONE if code is ErrorCode.MEMBER_ID_REQUIRED else code


async def sync_group(
    coordinator: Coordinator,
    options: SessionOptions,
    joined: JoinGroupResponse,
    assignments: Mapping[str, bytes],
) -> bytes:
    """Send SyncGroup with the leader's `assignments`, and return the member's own assignment."""
    request = SyncGroupRequest(
        group_id=options.group_id,
        generation_id=joined.generation_id,
        member_id=joined.member_id,
        group_instance_id=options.instance_id,
        protocol_type=_CONSUMER,
        protocol_name=joined.protocol_name,
        assignments=[
            SyncGroupRequest.SyncGroupRequestAssignment(member_id=member_id, assignment=assignment)
            for member_id, assignment in assignments.items()
        ],
    )
    timeout = options.rebalance_timeout + _JOIN_GRACE
    response = await coordinator.ask(ApiKey.SYNC_GROUP, request, top_error, timeout)
    return bytes(response.assignment)


def leave_request(options: SessionOptions, member_id: str) -> LeaveGroupRequest:
    """The LeaveGroup request of one member."""
    member = LeaveGroupRequest.MemberIdentity(
        member_id=member_id, group_instance_id=options.instance_id, reason=None
    )
    return LeaveGroupRequest(group_id=options.group_id, members=[member])


def committed_topics(
    positions: Mapping[TopicPartition, Found], topic_id: Callable[[TopicPartition], bytes | None]
) -> list[CommittedTopic]:
    """The topics of an OffsetCommit request. The topic ids prevent a commit to a recreated topic."""
    topics: dict[tuple[str, bytes], list[CommittedPartition]] = {}
    for partition, found in positions.items():
        committed = CommittedPartition(partition.partition, found.offset, found.epoch, "")
        topics.setdefault((partition.topic, topic_id(partition) or b""), []).append(committed)
    return [
        CommittedTopic(name, UUID(bytes=raw_id) if any(raw_id) else None, partitions)
        for (name, raw_id), partitions in topics.items()
    ]


async def fetch_offsets(
    coordinator: Coordinator, options: SessionOptions, partitions: Iterable[TopicPartition]
) -> dict[TopicPartition, Found]:
    """The group's stable committed offsets. Partitions without an offset are omitted."""
    commits = await fetch_commits(coordinator, options, partitions)
    return {partition: Found(commit.offset, commit.leader_epoch) for partition, commit in commits.items()}


async def fetch_commits(
    coordinator: Coordinator, options: SessionOptions, partitions: Iterable[TopicPartition]
) -> dict[TopicPartition, CommittedPartition]:
    """Like `fetch_offsets`, with the metadata of each commit."""
    group_class = OffsetFetchRequest.OffsetFetchRequestGroup
    topics = [
        group_class.OffsetFetchRequestTopics(name=name, partition_indexes=list(indexes))
        for name, indexes in by_topic(partitions)
    ]
    if not topics:
        return {}
    group = group_class(group_id=options.group_id, member_id=None, member_epoch=-1, topics=topics)
    request = OffsetFetchRequest(groups=[group], require_stable=True)
    response = await coordinator.ask(
        ApiKey.OFFSET_FETCH, request, _offset_fetch_error, options.commit_timeout
    )
    return {
        TopicPartition(topic.name, partition.partition_index): CommittedPartition(
            partition.partition_index,
            partition.committed_offset,
            partition.committed_leader_epoch,
            partition.metadata,
        )
        for topic in response.groups[0].topics
        for partition in topic.partitions
        if partition.committed_offset >= 0
    }


def _offset_fetch_error(response: OffsetFetchResponse) -> ErrorCode:
    (group,) = response.groups
    if group.error_code:
        return ErrorCode.of(group.error_code)
    codes = (
        partition.error_code
        for topic in group.topics
        for partition in topic.partitions
        if partition.error_code
    )
    return ErrorCode.of(next(codes, 0))
