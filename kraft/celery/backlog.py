"""Counts and deletes the tasks of a shared queue, and asks which workers read the queue."""

import asyncio
from collections.abc import Mapping
from contextlib import closing
from typing import Any

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.records.delete_records import DeleteRecordsRequest
from kafkawire.protocol.share_groups.describe_share_group_offsets import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse,
)
from kafkawire.protocol.share_groups.share_group_describe import (
    ShareGroupDescribeRequest,
    ShareGroupDescribeResponse,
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
        own = [described.name for described in describe_topics(await runtime.cluster.metadata([topic]))]
    return own + await find_priority_topics(runtime, [topic])


async def _offsets(runtime: ClientRuntime, topic: str, time: int, *, committed_only: bool) -> dict[int, int]:
    """The offset of each partition's first record at or after `time`, or -1."""
    timeout = runtime.cluster.options.request_timeout
    partitions = [TopicPartition(topic, index) for index in range(await runtime.partition_count(topic))]
    lookup = OffsetLookup(runtime.cluster, timeout, committed_only=committed_only)
    async with asyncio.timeout(timeout):
        return {
            partition.partition: at.offset
            for partition, at in (await lookup.by_time(partitions, time)).items()
        }


async def _spans(runtime: ClientRuntime, topic: str) -> dict[int, range]:
    """The offsets of each partition."""
    starts, ends = [
        await _offsets(runtime, topic, timestamp, committed_only=True) for timestamp in (EARLIEST, LATEST)
    ]
    return {index: range(start, ends[index]) for index, start in starts.items()}


async def has_record_since(runtime: ClientRuntime, topic: str, since_ms: int) -> bool:
    """Whether a record of the topic has this timestamp, or a later one."""
    return max((await _offsets(runtime, topic, since_ms, committed_only=False)).values()) >= 0


async def _ask(runtime: ClientRuntime, group: str, api: ApiKey, request: Any) -> Any:
    """The part of a coordinator's response for the group. A group that does not exist has empty lists."""
    with explained(), closing(Coordinator(runtime.cluster, CoordinatorType.GROUP, group)) as coordinator:
        return (await coordinator.ask(api, request, _error, runtime.cluster.options.request_timeout)).groups[
            0
        ]


def _error(response: DescribeShareGroupOffsetsResponse | ShareGroupDescribeResponse) -> ErrorCode:
    code = ErrorCode.of(response.groups[0].error_code)
    return ErrorCode.NONE if code is ErrorCode.GROUP_ID_NOT_FOUND else code


async def subscribed_topics(runtime: ClientRuntime, group: str) -> set[str]:
    """The topics to which the group's members subscribe; raises KafkaError."""
    request = ShareGroupDescribeRequest([group])
    described = await _ask(runtime, group, ApiKey.SHARE_GROUP_DESCRIBE, request)
    return {name for member in described.members for name in member.subscribed_topic_names}


async def _progress(runtime: ClientRuntime, group: str, topic: str) -> list[Any]:
    """The group's start offset and lag in each partition of a topic."""
    asked = DescribeShareGroupOffsetsRequest.DescribeShareGroupOffsetsRequestGroup
    indexes = list(range(await runtime.partition_count(topic)))
    request = DescribeShareGroupOffsetsRequest(
        [asked(group, [asked.DescribeShareGroupOffsetsRequestTopic(topic, indexes)])]
    )
    described = await _ask(runtime, group, ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, request)
    return [
        partition for found in described.topics for partition in found.partitions if not partition.error_code
    ]


async def was_consumed(runtime: ClientRuntime, group: str, topic: str) -> bool:
    """Whether the group has ever read the topic."""
    return any(partition.start_offset >= 0 for partition in await _progress(runtime, group, topic))


async def count(runtime: ClientRuntime, group: str, topic: str) -> int:
    """The number of unfinished offsets, with the tasks that workers hold and without the delayed tasks."""
    with explained():
        counts = {index: len(span) for index, span in (await _spans(runtime, topic)).items()}
        for partition in await _progress(runtime, group, topic):
            if partition.lag >= 0 and partition.partition_index in counts:
                counts[partition.partition_index] = min(counts[partition.partition_index], partition.lag)
    return sum(counts.values())


async def _count_records(runtime: ClientRuntime, group: str, topic: str) -> int:
    """`count` without the transactions' markers. This reads the unfinished part of the topic."""
    spans = await _spans(runtime, topic)
    total = 0
    progress = {partition.partition_index: partition for partition in await _progress(runtime, group, topic)}
    async with span_feed(runtime, topic) as feed:
        feed.handout.seek({TopicPartition(topic, index): span.stop for index, span in spans.items()})
        for index, span in spans.items():
            known = progress.get(index)
            found = 0
            start = span.start if known is None else max(span.start, known.start_offset)
            async for records in read_span(feed, TopicPartition(topic, index), start, span.stop):
                found += sum(record.partition == index for record in records)
            total += found if known is None or known.lag < 0 else min(found, known.lag)
    return total


async def purge(runtime: ClientRuntime, group: str, topic: str) -> int:
    """Delete the topic's records and its delayed records, and return the number of unfinished tasks."""
    with explained():
        if await with_delay_topics(runtime, [topic]):  # each move of due tasks has left a marker
            purged = await _purge_delayed(runtime, topic) + await _count_records(runtime, group, topic)
        else:
            purged = await count(runtime, group, topic)
        await _delete(runtime, topic, await _offsets(runtime, topic, LATEST, committed_only=True))
    return purged


async def delete_before(runtime: ClientRuntime, group: str, topic: str, time_ms: int) -> int:
    """Delete the records up to the first one at or after a time, and count the deleted unfinished tasks."""
    with explained():
        before = await count(runtime, group, topic)
        # The ends are read first, so they exclude a record that arrives between the two lookups.
        ends, later = [await _offsets(runtime, topic, e, committed_only=True) for e in (LATEST, time_ms)]
        await _delete(
            runtime, topic, ends | {index: offset for index, offset in later.items() if offset >= 0}
        )
        return max(0, before - await count(runtime, group, topic))


async def _delete(runtime: ClientRuntime, topic: str, ends: Mapping[int, int]) -> None:
    cluster = runtime.cluster
    asked = DeleteRecordsRequest.DeleteRecordsTopic
    timeout = cluster.options.request_timeout
    for index, end in ends.items():
        partition = asked.DeleteRecordsPartition(index, end)
        request = DeleteRecordsRequest([asked(topic, [partition])], int(timeout * 1000))
        async with asyncio.timeout(timeout):
            leader = await cluster.leader(topic, index)
        response = await cluster.call(leader.node_id, ApiKey.DELETE_RECORDS, request)
        if code := response.topics[0].partitions[0].error_code:
            raise KafkaError(ErrorCode.of(code), f"cannot purge {topic}-{index}")


async def delayed_keys(runtime: ClientRuntime, topic: str) -> list[bytes]:
    """The keys of the records that wait in a topic's existing delay topic."""
    partition = TopicPartition(delay_topic(topic), 0)
    waiting = dict[bytes, None]()
    end = (await _offsets(runtime, partition.topic, LATEST, committed_only=True))[0]
    async with span_feed(runtime, partition.topic) as feed:
        async for records in read_span(feed, partition, 0, end):
            for record in records:
                if record.raw_value is None:
                    waiting.pop(record.raw_key or b"", None)
                elif record.raw_key:
                    waiting[record.raw_key] = None
    return list(waiting)


async def _purge_delayed(runtime: ClientRuntime, topic: str) -> int:
    """Write a tombstone for each record that waits in the delay topic."""
    names = await delayed_keys(runtime, topic)
    for start in range(0, len(names), _BATCH):
        part = names[start : start + _BATCH]
        await asyncio.gather(*(runtime.sender.send(tombstone(topic, name)) for name in part))
    return len(names)
