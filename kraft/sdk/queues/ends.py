"""`until_end` of a queue: waits until the group has finished the tasks that existed at one moment."""

import asyncio
from contextlib import closing
from typing import NamedTuple

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.share_groups.describe_share_group_offsets import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse,
)
from kraft.client.consuming.offset_lookup import EARLIEST, OffsetLookup, TopicPartition
from kraft.client.coordinators import Coordinator, CoordinatorType
from kraft.client.retries import may_read_again
from kraft.client.sharing.member import ShareMember
from kraft.sdk.errors import explained
from kraft.sdk.reading.open_transactions import held_back, latest_offsets, require_stable, wait_deadline
from kraft.sdk.reading.own_transactions import refuse_own_transaction
from kraft.sdk.runtime import ClientRuntime

_CHECK_INTERVAL = 0.05
_BUSY_CHECKS = 10
"""A worker that holds tasks makes only every tenth check."""


class TaskEnds(NamedTuple):
    """The end offsets of those partitions of a topic that have records."""

    topic: str
    readable: dict[int, int]
    """The ends that the group can reach at once."""
    held: dict[TopicPartition, int]
    """The ends that lie behind an open transaction."""
    deadline: float


async def find_ends(runtime: ClientRuntime, topic: str, *, stable_only: bool, uncommitted: bool) -> TaskEnds:
    """Ask for the present ends; raises UnknownTopicError, UnreachableError or OpenTransactionError."""
    cluster = runtime.cluster
    timeout = cluster.options.request_timeout
    partitions = [TopicPartition(topic, index) for index in range(await runtime.partition_count(topic))]
    may_wait = not (stable_only or uncommitted)
    if may_wait:
        refuse_own_transaction(cluster, partitions)
    ends = await latest_offsets(cluster, partitions, stable=stable_only)
    stable = await held_back(cluster, ends) if may_wait else {}
    with explained():
        async with asyncio.timeout(timeout):
            starts = await OffsetLookup(cluster, timeout).by_time(partitions, EARLIEST)
    return TaskEnds(
        topic=topic,
        readable={key.partition: end for key, end in (ends | stable).items() if end > starts[key].offset},
        held={key: ends[key] for key in stable},
        deadline=wait_deadline(),
    )


async def await_ends(member: ShareMember, found: list[TaskEnds], *, starts_at_first: bool) -> None:
    """Return when the group has finished all tasks before the ends. Raises KafkaError."""
    for ends in found:
        await _await_offsets(member, ends.topic, dict(ends.readable), starts_at_first=starts_at_first)
    for ends in found:
        await require_stable(member.cluster, ends.held, ends.deadline)
        rest = {key.partition: end for key, end in ends.held.items()}
        await _await_offsets(member, ends.topic, rest, starts_at_first=starts_at_first)


async def _await_offsets(
    member: ShareMember, topic: str, ends: dict[int, int], *, starts_at_first: bool
) -> None:
    group = DescribeShareGroupOffsetsRequest.DescribeShareGroupOffsetsRequestGroup
    checks = 0
    name = member.options.group_id
    timeout = member.cluster.options.request_timeout
    with closing(Coordinator(member.cluster, CoordinatorType.GROUP, name)) as coordinator:
        while ends:
            await asyncio.sleep(_CHECK_INTERVAL)
            if member.unsettled and (checks := checks + 1) % _BUSY_CHECKS:
                continue
            # Apache Kafka stores a start offset only with the first acknowledgement.
            may_lack_start = not starts_at_first and member.is_drained and not member.unsettled
            asked = group(name, [group.DescribeShareGroupOffsetsRequestTopic(topic, list(ends))])
            request = DescribeShareGroupOffsetsRequest([asked])
            try:
                response = await coordinator.ask(
                    ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, request, _error, timeout
                )
            except KafkaError as error:
                if not may_read_again(error.code):
                    raise
                continue
            for partition in (
                partition for found in response.groups[0].topics for partition in found.partitions
            ):
                has_passed = (
                    partition.start_offset >= ends.get(partition.partition_index, 0) or partition.lag == 0
                )
                if not partition.error_code and (
                    has_passed if partition.start_offset >= 0 else may_lack_start
                ):
                    ends.pop(partition.partition_index, None)


def _error(response: DescribeShareGroupOffsetsResponse) -> ErrorCode:
    return ErrorCode.of(response.groups[0].error_code)
