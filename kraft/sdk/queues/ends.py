"""`until_end` of a queue: waits until the group has finished the tasks that existed at one moment."""

import asyncio
from contextlib import closing

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.share_groups.describe_share_group_offsets import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse,
)
from kraft.client.consuming.offset_lookup import EARLIEST, LATEST, OffsetLookup, TopicPartition
from kraft.client.coordinators import Coordinator, CoordinatorType
from kraft.client.retries import may_read_again
from kraft.client.sharing.member import ShareMember
from kraft.sdk.errors import explained
from kraft.sdk.runtime import ClientRuntime

_CHECK_INTERVAL = 0.05
_BUSY_CHECKS = 10
"""A worker that holds tasks makes only every tenth check."""


async def find_ends(runtime: ClientRuntime, topic: str) -> dict[int, int]:
    """The end offset of each partition that has records; raises UnknownTopicError or UnreachableError."""
    timeout = runtime.cluster.options.request_timeout
    partitions = [TopicPartition(topic, index) for index in range(await runtime.partition_count(topic))]
    lookup = OffsetLookup(runtime.cluster, timeout, committed_only=True)
    with explained():
        async with asyncio.timeout(timeout):
            ends = await lookup.by_time(partitions, LATEST)
            starts = await lookup.by_time(partitions, EARLIEST)
    return {
        partition.partition: ends[partition].offset
        for partition in partitions
        if ends[partition].offset > starts[partition].offset
    }


async def await_ends(member: ShareMember, topic: str, ends: dict[int, int], *, starts_at_first: bool) -> None:
    """Return when the group has finished all tasks before `ends`. A refusal raises KafkaError."""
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
