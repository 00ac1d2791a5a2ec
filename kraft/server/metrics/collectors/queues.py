"""Collects the tasks of the share groups that a broker coordinates. Imported once such a group exists."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping

from kafkawire.aliases import TopicIdPartition
from kafkawire.private.queues import PartitionTasks
from kraft.server.broker.broker import BrokerServer
from kraft.server.metrics.catalogue import QueueMetrics
from kraft.server.metrics.exposition import Exposition, label
from kraft.server.metrics.naming import MetricSpec
from metadata.configs.share_settings import share_settings


async def collect_queues(broker: BrokerServer, workers: Mapping[str, int], out: Exposition) -> None:
    """Add the series of share groups, whose `workers` are given by id. An unknown number has no series."""
    for group in await broker.context.shares.task_counter.count(list(workers)):
        if group.error_code and not group.partitions:
            continue
        named = label("queue", group.group_id)
        await out.add_rows([QueueMetrics.WORKERS], [(named, [workers[group.group_id]])])
        for each in group.partitions:
            labels = f'{named},topic="{each.topic}",partition="{each.partition}"'
            known = {metric: value for metric, value in _values(each).items() if value is not None}
            await out.add_rows(list(known), [(labels, list(known.values()))])
    await _add_dead_letters(broker, workers, out)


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
    image, topics = broker.metadata.image, {}
    async for chunk in out.chunks(groups):
        for group_id in chunk:
            name = share_settings(
                broker.context.configuration.group_layers(image, group_id)
            ).dead_letter_topic
            if (topic := image.topics.get(name)) is not None:
                topics[group_id] = topic
    by_leader: dict[int, set[TopicIdPartition]] = defaultdict(set)
    for topic in topics.values():
        for index, partition in enumerate(topic.partitions):
            by_leader[partition.leader].add((topic.topic_id.bytes, index))
    ranges = await broker.high_watermarks.ask_each(by_leader)
    for group_id, topic in topics.items():
        logs = [ranges.get((topic.topic_id.bytes, index)) for index in range(len(topic.partitions))]
        if None not in logs:
            count = sum(end - start for start, end in filter(None, logs))
            labels = f'{label("queue", group_id)},topic="{topic.name}"'
            await out.add_rows([QueueMetrics.DEAD_LETTERS], [(labels, [count])])
