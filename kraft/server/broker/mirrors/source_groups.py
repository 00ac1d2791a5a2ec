"""Reads the positions of the source's groups and queues. Each function raises SourceError."""

from collections.abc import Container
from typing import Final, NamedTuple

import msgspec

from coordinator.group.commands import NewOffset
from coordinator.share_state.mirrored import MAX_RANGES, Finished, SourceTasks
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.queues import FINISHED_TASKS
from kafkawire.protocol.cluster.private_call import PrivateCallRequest
from kafkawire.protocol.groups.list_groups import ListGroupsRequest, ListGroupsResponse
from kafkawire.protocol.groups.offset_fetch import OffsetFetchRequest
from kafkawire.protocol.share_groups.describe_share_group_offsets import DescribeShareGroupOffsetsRequest
from kraft.server.broker.mirrors.source import (
    LATEST,
    REQUEST_TIMEOUT,
    SourceCluster,
    SourcePartition,
    check,
    source_errors,
)

GROUPS_AT_ONCE: Final = 50
"""Groups whose requests are in flight together. Kafka before 3.0 takes one group in each request."""
PENDING: Final = -2
"""Stands for an offset that the source cannot tell now, as during the group's transaction."""
_UNKNOWN_CALL: Final = (ErrorCode.UNSUPPORTED_VERSION, ErrorCode.CLUSTER_AUTHORIZATION_FAILED)
"""The answers of an older kraft-node, which checks the right on the cluster first."""

ListedGroup = ListGroupsResponse.ListedGroup


class SourceGroup(NamedTuple):
    """A group's offsets, or a queue's start offsets with its `tasks`. An offset may be -1 or PENDING."""

    offsets: list[NewOffset]
    tasks: dict[SourcePartition, SourceTasks]


class _QueuePosition(NamedTuple):
    """A queue in one partition of the source. -1 stands for an unknown value."""

    start: int
    lag: int


def is_queue(group: ListedGroup) -> bool:
    """Whether the group is a share group."""
    return group.group_type.lower() == "share"


def is_active(group: ListedGroup) -> bool:
    """Whether the group has members at the source."""
    return group.group_state.lower() not in ("", "empty", "dead")


async def list_groups(source: SourceCluster, broker_id: int) -> list[ListedGroup]:
    """The groups that a broker of the source coordinates."""
    response: ListGroupsResponse = await source.call(ApiKey.LIST_GROUPS, ListGroupsRequest(), broker_id)
    check(response.error_code, "the list of groups")
    return response.groups


async def read_group(
    source: SourceCluster, broker_id: int, group: ListedGroup, topics: Container[str], *, is_stable: bool
) -> SourceGroup:
    """The positions in these topics. With `is_stable`, an offset in an open transaction is PENDING."""
    if is_queue(group):
        return await _read_queue(source, broker_id, group.group_id, topics)
    asked = OffsetFetchRequest.OffsetFetchRequestGroup(group.group_id, topics=None)
    request = OffsetFetchRequest(groups=[asked], require_stable=is_stable)
    found = []
    for answer in (await source.call(ApiKey.OFFSET_FETCH, request, broker_id)).groups:
        _check_group(answer.error_code, f"the offsets of group {group.group_id!r}")
        for topic in answer.topics:
            if topic.name in topics:
                for partition in topic.partitions:
                    offset = PENDING if partition.error_code else max(-1, partition.committed_offset)
                    found.append(
                        NewOffset(topic.name, partition.partition_index, offset, -1, partition.metadata or "")
                    )
    return SourceGroup(found, {})


async def _read_queue(
    source: SourceCluster, broker_id: int, group_id: str, topics: Container[str]
) -> SourceGroup:
    """A kraft-node names its finished tasks exactly. For Apache Kafka they are derived from the lag.

    Kafka stores a start offset only with the next acknowledgement, so a drained queue may show a start of 99
    in a partition that ends at 100. So this function reads the lag, then the end, then the lag again. If the
    second lag is 0, all tasks below that end are finished. The end less the first lag is an upper bound of
    the finished tasks.
    """
    before = await _queue_positions(source, broker_id, group_id, topics)
    if not before:
        return SourceGroup([], {})
    ends = await source.offsets(before, LATEST)
    positions = await _queue_positions(source, broker_id, group_id, topics)
    exact = await _finished_tasks(source, broker_id, group_id)
    offsets = []
    tasks = {}
    for key, (start, lag) in positions.items():
        if key in exact:
            tasks[key] = SourceTasks(exact[key], is_exact=len(exact[key].ranges) < MAX_RANGES)
        elif start >= 0 and key in ends:
            has_lag = key in before and before[key].lag >= 0
            most = ends[key] - before[key].lag if has_lag else None
            tasks[key] = SourceTasks(Finished(ends[key] if lag == 0 else start), is_exact=False, most=most)
        without_tasks = -1 if start == -1 else PENDING
        offsets.append(NewOffset(*key, tasks[key].finished.start if key in tasks else without_tasks, -1, ""))
    return SourceGroup(offsets, tasks)


async def _queue_positions(
    source: SourceCluster, broker_id: int, group_id: str, topics: Container[str]
) -> dict[SourcePartition, _QueuePosition]:
    asked = DescribeShareGroupOffsetsRequest.DescribeShareGroupOffsetsRequestGroup(group_id, None)
    request = DescribeShareGroupOffsetsRequest([asked])
    found = {}
    for group in (await source.call(ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, request, broker_id)).groups:
        _check_group(group.error_code, f"the offsets of queue {group_id!r}")
        for topic in group.topics:
            if topic.topic_name in topics:
                for partition in topic.partitions:
                    position = (
                        (PENDING, -1) if partition.error_code else (partition.start_offset, partition.lag)
                    )
                    found[topic.topic_name, partition.partition_index] = _QueuePosition(*position)
    return found


async def _finished_tasks(
    source: SourceCluster, broker_id: int, group_id: str
) -> dict[SourcePartition, Finished]:
    """Apache Kafka and an older kraft-node name no finished tasks."""
    request = PrivateCallRequest(FINISHED_TASKS.name, msgspec.json.encode(group_id), 0)
    with source_errors(source.name_of(broker_id)):
        connection = await source.client.connection(broker_id, "lookups")
        try:
            response = await connection.call(ApiKey.PRIVATE_CALL, request, REQUEST_TIMEOUT)
        except KafkaError as error:
            if error.code is ErrorCode.UNSUPPORTED_VERSION:
                return {}
            raise
        if response.error_code in _UNKNOWN_CALL:
            return {}
        check(response.error_code, f"the finished tasks of queue {group_id!r}")
        found = FINISHED_TASKS.decode_reply(bytes(response.reply))
    return {(tasks.topic, tasks.partition): Finished.of(tasks.start, tasks.ranges) for tasks in found}


def _check_group(code: int, subject: str) -> None:
    if code != ErrorCode.GROUP_ID_NOT_FOUND:  # a deleted group has no offsets
        check(code, subject)
