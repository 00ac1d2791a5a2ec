"""Counts and purges the tasks of a shared queue."""

from __future__ import annotations

import asyncio
from contextlib import closing

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.records.delete_records import DeleteRecordsRequest
from kafkawire.protocol.share_groups.describe_share_group_offsets import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse,
)
from kraft.celery.spans import read_span, span_feed
from kraft.client.cluster import describe_topics
from kraft.client.consuming.offset_lookup import EARLIEST, LATEST, OffsetLookup, TopicPartition
from kraft.client.coordinators import Coordinator, CoordinatorType
from kraft.sdk.errors import explained
from kraft.sdk.flows.delay_format import delay_topic, tombstone, with_delay_topics
from kraft.sdk.queues.priority_topics import find_priority_topics
from kraft.sdk.runtime import ClientRuntime

_BATCH = 1000


async def topics_of(runtime: ClientRuntime, topic: str) -> list[str]:
    """The existing topics of a queue: its own topic, and those of its priorities."""
    with explained():
        own = [each.name for each in describe_topics(await runtime.cluster.metadata([topic]))]
    return own + await find_priority_topics(runtime, [topic])


async def _spans(runtime: ClientRuntime, topic: str) -> dict[int, range]:
    """The offsets of each partition."""
    timeout = runtime.cluster.options.request_timeout
    partitions = [TopicPartition(topic, index) for index in range(await runtime.partition_count(topic))]
    lookup = OffsetLookup(runtime.cluster, timeout, committed_only=True)
    async with asyncio.timeout(timeout):
        starts, ends = await lookup.by_time(partitions, EARLIEST), await lookup.by_time(partitions, LATEST)
    return {each.partition: range(starts[each].offset, ends[each].offset) for each in partitions}


async def count(runtime: ClientRuntime, group: str, topic: str) -> int:
    """The number of unfinished offsets, with the tasks that workers hold and without the delayed tasks."""
    with explained(), closing(Coordinator(runtime.cluster, CoordinatorType.GROUP, group)) as coordinator:
        counts = {index: len(span) for index, span in (await _spans(runtime, topic)).items()}
        asked = DescribeShareGroupOffsetsRequest.DescribeShareGroupOffsetsRequestGroup
        request = DescribeShareGroupOffsetsRequest(
            [asked(group, [asked.DescribeShareGroupOffsetsRequestTopic(topic, list(counts))])]
        )
        timeout = runtime.cluster.options.request_timeout
        response = await coordinator.ask(ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, request, _error, timeout)
    for each in (each for found in response.groups[0].topics for each in found.partitions):
        if not each.error_code and each.lag >= 0:
            counts[each.partition_index] = min(counts[each.partition_index], each.lag)
    return sum(counts.values())


def _error(response: DescribeShareGroupOffsetsResponse) -> ErrorCode:
    code = ErrorCode.of(response.groups[0].error_code)
    return ErrorCode.NONE if code is ErrorCode.GROUP_ID_NOT_FOUND else code


async def purge(runtime: ClientRuntime, group: str, topic: str) -> int:
    """Delete the topic's records and its delayed records, and return the number of unfinished tasks."""
    with explained():
        purged = await _purge_delayed(runtime, topic) if await with_delay_topics(runtime, [topic]) else 0
        purged += await count(runtime, group, topic)
        cluster, asked = runtime.cluster, DeleteRecordsRequest.DeleteRecordsTopic
        timeout = cluster.options.request_timeout
        for index, span in (await _spans(runtime, topic)).items():
            partition = asked.DeleteRecordsPartition(index, span.stop)
            request = DeleteRecordsRequest([asked(topic, [partition])], int(timeout * 1000))
            async with asyncio.timeout(timeout):
                leader = await cluster.leader(topic, index)
            response = await cluster.call(leader.node_id, ApiKey.DELETE_RECORDS, request)
            if code := response.topics[0].partitions[0].error_code:
                raise KafkaError(ErrorCode.of(code), f"cannot purge {topic}-{index}")
    return purged


async def delayed_keys(runtime: ClientRuntime, topic: str) -> list[bytes]:
    """The keys of the records that wait in a topic's existing delay topic."""
    partition, waiting = TopicPartition(delay_topic(topic), 0), dict[bytes, None]()
    end = (await _spans(runtime, partition.topic))[0].stop
    async with span_feed(runtime, partition.topic) as feed:
        async for records in read_span(feed, partition, 0, end):
            for each in records:
                if each.raw_value is None:
                    waiting.pop(each.raw_key or b"", None)
                elif each.raw_key:
                    waiting[each.raw_key] = None
    return list(waiting)


async def _purge_delayed(runtime: ClientRuntime, topic: str) -> int:
    """Write a tombstone for each record that waits in the delay topic."""
    names = await delayed_keys(runtime, topic)
    for start in range(0, len(names), _BATCH):
        part = names[start : start + _BATCH]
        await asyncio.gather(*(runtime.sender.send(tombstone(topic, name)) for name in part))
    return len(names)
