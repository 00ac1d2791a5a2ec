"""Collects the tasks of the share groups that a broker coordinates. Imported once such a group exists."""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence

from kafkawire.aliases import TopicIdPartition
from kafkawire.private.queues import PartitionTasks
from kraft.client.sharing.priorities import PRIORITIES, priority_topic, split_priority
from kraft.server.broker.broker import BrokerServer
from kraft.server.metrics.catalogue import QueueMetrics
from kraft.server.metrics.exposition import Exposition, label
from kraft.server.metrics.naming import MetricSpec
from metadata.configs.share_settings import share_settings
from metadata.image import TopicImage


async def collect_queues(broker: BrokerServer, workers: Mapping[str, int], out: Exposition) -> None:
    """Add the series of share groups, whose `workers` are given by id. An unknown number has no series."""
    for group in await broker.context.shares.task_counter.count(list(workers)):
        if group.error_code and not group.partitions:
            continue
        named = label("queue", group.group_id)
        await out.add_rows([QueueMetrics.WORKERS], [(named, [workers[group.group_id]])])
        for partition in group.partitions:
            labels = f'{named},topic="{partition.topic}",partition="{partition.partition}"'
            known = {metric: value for metric, value in _values(partition).items() if value is not None}
            await out.add_rows(list(known), [(labels, list(known.values()))])
        if not group.error_code:
            await _add_topics(broker, named, group.partitions, out)
    await _add_dead_letters(broker, workers, out)


async def _add_topics(
    broker: BrokerServer, named: str, partitions: Sequence[PartitionTasks], out: Exposition
) -> None:
    """Add the sums of each topic with its priority topics. A sum that lacks a partition has no series."""
    by_topic: dict[str, list[PartitionTasks]] = defaultdict(list)
    for partition in partitions:
        by_topic[split_priority(partition.topic)[0]].append(partition)
    for topic, parts in by_topic.items():
        opened = {partition.topic for partition in parts}
        names = (name for priority in PRIORITIES if (name := priority_topic(topic, priority)) not in opened)
        unopened = [found for name in names if (found := broker.metadata.image.topics.get(name))]
        depths = [
            *(partition.depth for partition in parts),
            *(await _count_records(broker, unopened)).values(),
        ]
        if None not in depths:
            running = sum(partition.counts.in_flight or 0 for partition in parts)
            values = [sum(filter(None, depths)) - running, running]
            await out.add_rows(
                [QueueMetrics.WAITING, QueueMetrics.RUNNING], [(f'{named},topic="{topic}"', values)]
            )


async def _count_records(broker: BrokerServer, topics: Collection[TopicImage]) -> dict[str, int | None]:
    """The offsets in each topic's logs; None if a leader has not answered."""
    by_leader: dict[int, set[TopicIdPartition]] = defaultdict(set)
    for topic in topics:
        for index, partition in enumerate(topic.partitions):
            by_leader[partition.leader].add((topic.topic_id.bytes, index))
    ranges = await broker.high_watermarks.ask_each(by_leader)
    counts: dict[str, int | None] = {}
    for topic in topics:
        logs = [ranges.get((topic.topic_id.bytes, index)) for index in range(len(topic.partitions))]
        counts[topic.name] = None if None in logs else sum(end - start for start, end in filter(None, logs))
    return counts


def _values(tasks: PartitionTasks) -> dict[MetricSpec, float | None]:
    counts = tasks.counts
    return {
        QueueMetrics.START: tasks.start_offset,
        QueueMetrics.DEPTH: tasks.depth,
        QueueMetrics.OLDEST: tasks.oldest_ms and tasks.oldest_ms / 1000,
        QueueMetrics.IN_FLIGHT: counts.in_flight,
        QueueMetrics.BACKING_OFF: counts.backing_off,
        QueueMetrics.AWAITING_DEAD_LETTER: counts.awaiting_dead_letter,
        QueueMetrics.REDELIVERIES: counts.redeliveries,
        QueueMetrics.FAILED: counts.failed,
        QueueMetrics.DEAD_LETTERED: counts.dead_lettered,
        QueueMetrics.DELETED: counts.deleted,
    }


async def _add_dead_letters(broker: BrokerServer, groups: Mapping[str, int], out: Exposition) -> None:
    image = broker.metadata.image
    topics = {}
    async for chunk in out.chunks(groups):
        for group_id in chunk:
            name = share_settings(
                broker.context.configuration.group_layers(image, group_id)
            ).dead_letter_topic
            if (topic := image.topics.get(name)) is not None:
                topics[group_id] = topic
    counts = await _count_records(broker, topics.values())
    for group_id, topic in topics.items():
        if (count := counts[topic.name]) is not None:
            labels = f'{label("queue", group_id)},topic="{topic.name}"'
            await out.add_rows([QueueMetrics.DEAD_LETTERS], [(labels, [count])])
