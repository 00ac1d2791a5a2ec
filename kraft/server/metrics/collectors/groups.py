"""Collects the members, offsets and lag of the groups that a broker coordinates.

A group has one coordinator, so each series appears once in the cluster. Offsets are read before the high
watermarks, so a consumer never seems to be ahead of its partition.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Final

import msgspec

from coordinator.group.formats import NO_TOPIC_ID
from coordinator.group.shard import GroupShard
from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import KafkaError
from kraft.server.broker.broker import BrokerServer
from kraft.server.broker.monitoring.high_watermarks import OffsetRange
from kraft.server.metrics.catalogue import GroupMetrics
from kraft.server.metrics.exposition import Exposition, SeriesRow, label
from metadata.image import TopicImage, TopicsImage

LONGEST_GROUP_ID: Final = 1000
"""Characters. Every series of a group repeats the id, so groups with longer ids are left out."""
_UNCOMMITTED: Final = -1
"""kafka_exporter's offset and lag in a partition without a commit, if the group has one in that topic."""
_OF_PARTITION: Final = (
    GroupMetrics.OFFSET,
    GroupMetrics.LAG,
    GroupMetrics.DELETED_UNREAD,
    GroupMetrics.BEYOND_END,
)


class _TopicOffsets(msgspec.Struct, frozen=True, gc=False):
    """The committed offsets of one group in one topic, by partition."""

    labels: str
    topic: TopicImage
    offsets: dict[int, int]

    @property
    def uncommitted(self) -> int:
        """The number of partitions without an offset."""
        return len(self.topic.partitions) - len(self.offsets)


async def collect_groups(broker: BrokerServer, out: Exposition) -> None:
    """Add the series of each consumer group."""
    committed: list[_TopicOffsets] = []
    for shard in _current_shards(broker):
        for group_id in shard.classic.groups.keys() | shard.consumer.groups.keys():
            committed += await _read_group(shard, group_id, broker.metadata.image.topics, out)
    ends = await _high_watermarks(broker, committed, out)
    incomplete = [topic_offsets for topic_offsets in committed if topic_offsets.uncommitted]
    while committed:
        await _add_lag(committed.pop(), ends, out)
    for topic_offsets in incomplete:  # last, so that a scrape at its limit keeps the real lags
        await _add_uncommitted(topic_offsets, out)


async def collect_share_groups(broker: BrokerServer, out: Exposition) -> None:
    """Add the series of each queue."""
    workers: dict[str, int] = {}
    for shard in _current_shards(broker):
        workers |= shard.share_members()
    if workers:
        from kraft.server.metrics.collectors.queues import collect_queues

        named = {name: count for name, count in workers.items() if len(name) <= LONGEST_GROUP_ID}
        out.dropped += len(workers) - len(named)
        await collect_queues(broker, named, out)


def _current_shards(broker: BrokerServer) -> Iterator[GroupShard]:
    runtime = broker.groups.runtime
    for index in runtime.indices():
        try:
            runtime.check_contact(index)
        except KafkaError:
            continue  # another broker may have taken over
        if (shard := runtime.shard(index)) is not None:
            yield shard


async def _read_group(
    shard: GroupShard, group_id: str, topics: TopicsImage, out: Exposition
) -> list[_TopicOffsets]:
    """Add a group's members, and return its offsets in topics that exist."""
    if len(group_id) > LONGEST_GROUP_ID:
        by_topic = shard.offsets.by_topic(group_id).values()
        out.dropped += 1 + sum(2 + len(_OF_PARTITION) * len(partitions) for partitions in by_topic)
        return []
    group = shard.consumer.groups.get(group_id) or shard.classic.groups.get(group_id)
    labels = label("consumergroup", group_id)
    found = []
    await out.add_rows([GroupMetrics.MEMBERS], [(labels, [0 if group is None else len(group.members)])])
    for name, partitions in dict(shard.offsets.by_topic(group_id)).items():
        if (topic := topics.get(name)) is None:
            continue
        ids = (topic.topic_id.bytes, NO_TOPIC_ID)
        count = len(topic.partitions)
        offsets = {
            index: stored.offset
            for index, stored in partitions.items()
            if stored.topic_id in ids and stored.offset >= 0 and 0 <= index < count
        }
        if offsets:
            found.append(_TopicOffsets(f'{labels},topic="{name}"', topic, offsets))
        await out.pause()
    return found


async def _high_watermarks(
    broker: BrokerServer, committed: list[_TopicOffsets], out: Exposition
) -> dict[TopicIdPartition, OffsetRange | None]:
    by_leader: dict[int, set[TopicIdPartition]] = defaultdict(set)
    for topic_offsets in committed:
        topic_id = topic_offsets.topic.topic_id.bytes
        async for chunk in out.chunks(topic_offsets.offsets):
            for index in chunk:
                by_leader[topic_offsets.topic.partitions[index].leader].add((topic_id, index))
    return await broker.high_watermarks.ask_each(by_leader)


async def _add_lag(
    committed: _TopicOffsets, ends: Mapping[TopicIdPartition, OffsetRange | None], out: Exposition
) -> None:
    topic_id = committed.topic.topic_id.bytes
    lags: list[int] = []
    async for chunk in out.chunks(committed.offsets.items()):
        rows: list[SeriesRow] = []
        for index, offset in chunk:
            labels = f'{committed.labels},partition="{index}"'
            if (log_range := ends.get((topic_id, index))) is None:
                await out.add_rows([GroupMetrics.OFFSET], [(labels, [offset])])
            else:
                start, end = log_range
                lags.append(end - offset)
                rows.append((labels, (offset, lags[-1], max(0, start - offset), max(0, offset - end))))
        await out.add_rows(_OF_PARTITION, rows)
    total = sum(committed.offsets.values()) + _UNCOMMITTED * committed.uncommitted
    await out.add_rows([GroupMetrics.OFFSET_SUM], [(committed.labels, [total])])
    if len(lags) == len(committed.offsets):
        await out.add_rows([GroupMetrics.LAG_SUM], [(committed.labels, [sum(lags)])])


async def _add_uncommitted(committed: _TopicOffsets, out: Exposition) -> None:
    metrics = (GroupMetrics.OFFSET, GroupMetrics.LAG)
    if out.is_full:
        out.dropped += len(metrics) * committed.uncommitted
        return
    lacking = (index for index in range(len(committed.topic.partitions)) if index not in committed.offsets)
    values = (_UNCOMMITTED, _UNCOMMITTED)
    await out.add_rows(metrics, ((f'{committed.labels},partition="{index}"', values) for index in lacking))
