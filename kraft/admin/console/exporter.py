"""Writes a sample of a cluster as Prometheus metrics. An unknown number has no series.

The names that begin with `kafka_` are kafka_exporter's, as on a node.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from prometheus_client import Metric, generate_latest
from prometheus_client.registry import Collector

from kraft.admin.operations.groups.listing import GroupDetails, GroupList, PartitionLag
from kraft.admin.operations.groups.members import SHARE
from kraft.admin.operations.queues.depths import DepthList
from kraft.admin.operations.queues.figures import QueueDetails, QueueList
from kraft.admin.operations.topics.listing import TopicList, TopicMeasures
from kraft.admin.operations.watching.watcher import ClusterView
from kraft.client.cluster import CachedTopic

GAUGES: Final = {
    "kafka_brokers": "Brokers that are up.",
    "kafka_broker_info": "Always 1, for each broker that is up.",
    "kafka_topic_partitions": "Partitions of a topic.",
    "kafka_topic_partition_leader": "Id of the leader, or -1.",
    "kafka_topic_partition_leader_is_preferred": "1 if the first replica leads.",
    "kafka_topic_partition_replicas": "Assigned replicas.",
    "kafka_topic_partition_in_sync_replica": "In-sync replicas.",
    "kafka_topic_partition_under_replicated_partition": "1 if a replica is out of sync.",
    "kafka_topic_partition_current_offset": "High watermark.",
    "kafka_topic_partition_oldest_offset": "Log start offset.",
    "kafka_consumergroup_members": "Members of a group.",
    "kafka_consumergroup_current_offset": "Committed offset.",
    "kafka_consumergroup_current_offset_sum": "Sum of the committed offsets.",
    "kafka_consumergroup_lag": "High watermark minus committed offset.",
    "kafka_consumergroup_lag_sum": "Sum of the lags.",
    "kraft_consumergroup_lag_seconds": "Age of the oldest unread record.",
    "kraft_consumergroup_stuck": "1 if records wait, and the partition's owner commits nothing.",
    "kraft_consumergroup_deleted_unread": "Offsets between the committed offset and the log's start.",
    "kraft_consumergroup_beyond_end": "Offsets by which the committed offset exceeds the log's end.",
    "kraft_queue_workers": "Members of a share group.",
    "kraft_queue_start_offset": "Offset of the oldest unfinished task.",
    "kraft_queue_depth": "Unfinished tasks, including those in flight.",
    "kraft_queue_oldest_task_age_seconds": "Age of the oldest unfinished task; 0 without any.",
    "kraft_queue_in_flight": "Tasks that workers have acquired.",
    "kraft_queue_backing_off": "Tasks that wait for the end of their back-off.",
    "kraft_queue_awaiting_dead_letter": "Failed tasks whose dead letters are not written yet.",
    "kraft_queue_deleted_tasks": "Unfinished tasks that were deleted lately, at most.",
    "kraft_queue_waiting": "Unfinished tasks of a topic that no worker holds, in all priorities.",
    "kraft_queue_running": "Tasks of a topic that workers hold, in all priorities.",
    "kraft_queue_scheduled": "Tasks of a topic that wait in its delay topics.",
    "kraft_queue_backlog": "Waiting and running tasks of a topic, and its scheduled tasks that are due.",
    "kraft_queue_dead_letters": "Records in the queue's dead letter topic.",
    "kraft_topic_local_size_bytes": "Bytes of one replica of each partition, without remote segments.",
    "kraft_console_sample_age_seconds": "Time since the offsets were read.",
    "kraft_console_sample_gaps": "Reasons for which series are missing.",
}
COUNTERS: Final = {
    "kraft_queue_redeliveries_total": "Deliveries after a task's first.",
    "kraft_queue_failed_total": "Tasks that were rejected, or have reached the delivery limit.",
    "kraft_queue_dead_lettered_total": "Dead letters that were written.",
}

_Series = tuple[str, dict[str, str], float | None]


class ClusterSample(NamedTuple):
    """The parts of a watcher's state. None of them changes later, so any thread may read them."""

    view: ClusterView
    metadata: Sequence[CachedTopic]
    measures: TopicMeasures
    topics: TopicList
    groups: GroupList
    queues: QueueList
    depths: DepthList = DepthList((), 0, ())


class _Families(Collector):
    def __init__(self, series: Iterable[_Series]) -> None:
        self._metrics = {name: Metric(name, text, "gauge") for name, text in GAUGES.items()}
        for name, text in COUNTERS.items():
            self._metrics[name] = Metric(name.removesuffix("_total"), text, "counter")
        for name, labels, value in series:
            if value is not None:
                self._metrics[name].add_sample(name, labels, float(value))

    def collect(self) -> Iterable[Metric]:
        return self._metrics.values()


def exposition(sample: ClusterSample, now_ms: int) -> bytes:
    """The text of a scrape."""
    return generate_latest(_Families(_series(sample, now_ms)))


def _series(sample: ClusterSample, now_ms: int) -> Iterator[_Series]:
    view = sample.view
    running = [broker for broker in view.overview.brokers if broker.state == "up"]
    yield "kafka_brokers", {}, len(running)
    for broker in running:
        yield "kafka_broker_info", {"id": str(broker.node_id), "address": broker.address or ""}, 1
    for topic in sample.metadata:
        yield from _of_topic(topic, sample.measures)
    for summary in sample.topics.topics:
        yield "kraft_topic_local_size_bytes", {"topic": summary.name}, summary.size
    sizes = {topic.name: len(topic.partitions) for topic in sample.metadata}
    for group in sample.groups.groups:
        yield from _of_group(group, sizes)
    for queue in sample.queues.queues:
        yield from _of_queue(queue)
    for depth in sample.depths.topics:
        labels = {"queue": depth.queue, "topic": depth.topic}
        yield "kraft_queue_waiting", labels, depth.waiting
        yield "kraft_queue_running", labels, depth.running
        yield "kraft_queue_scheduled", labels, depth.scheduled
        yield "kraft_queue_backlog", labels, depth.backlog
    if view.measured_ms is not None:
        yield "kraft_console_sample_age_seconds", {}, max(0, now_ms - view.measured_ms) / 1000
    yield "kraft_console_sample_gaps", {}, len(view.gaps) + len(sample.depths.gaps)


def _of_topic(topic: CachedTopic, measures: TopicMeasures) -> Iterator[_Series]:
    yield "kafka_topic_partitions", {"topic": topic.name}, len(topic.partitions)
    for partition in topic.partitions:
        labels = {"topic": topic.name, "partition": str(partition.index)}
        key = (topic.name, partition.index)
        yield "kafka_topic_partition_leader", labels, partition.leader
        yield (
            "kafka_topic_partition_leader_is_preferred",
            labels,
            partition.replicas[:1] == (partition.leader,),
        )
        yield "kafka_topic_partition_replicas", labels, len(partition.replicas)
        yield "kafka_topic_partition_in_sync_replica", labels, len(partition.isr)
        yield (
            "kafka_topic_partition_under_replicated_partition",
            labels,
            len(partition.isr) < len(partition.replicas),
        )
        yield "kafka_topic_partition_current_offset", labels, measures.ends.get(key)
        yield "kafka_topic_partition_oldest_offset", labels, measures.starts.get(key)


def _of_queue(queue: QueueDetails) -> Iterator[_Series]:
    named = {"queue": queue.name}
    yield "kraft_queue_workers", named, queue.workers
    if (dead_letter_topic := queue.dead_letters) is not None:
        yield "kraft_queue_dead_letters", {**named, "topic": dead_letter_topic.name}, dead_letter_topic.count
    for partition in queue.partitions:
        labels = {**named, "topic": partition.topic, "partition": str(partition.partition)}
        yield "kraft_queue_start_offset", labels, partition.start_offset
        yield "kraft_queue_depth", labels, partition.depth
        yield (
            "kraft_queue_oldest_task_age_seconds",
            labels,
            partition.oldest_ms and partition.oldest_ms / 1000,
        )
        yield "kraft_queue_in_flight", labels, partition.in_flight
        yield "kraft_queue_backing_off", labels, partition.backing_off
        yield "kraft_queue_awaiting_dead_letter", labels, partition.awaiting_dead_letter
        yield "kraft_queue_redeliveries_total", labels, partition.redeliveries
        yield "kraft_queue_failed_total", labels, partition.failed
        yield "kraft_queue_dead_lettered_total", labels, partition.dead_lettered
        yield "kraft_queue_deleted_tasks", labels, partition.deleted


def _of_group(group: GroupDetails, sizes: Mapping[str, int]) -> Iterator[_Series]:
    """`sizes` counts each topic's partitions. As in kafka_exporter, those without a commit have -1."""
    named = {"consumergroup": group.group_id}
    if group.members or not (group.gaps and group.is_active):
        yield "kafka_consumergroup_members", named, len(group.members)
    committed = [partition for partition in group.offsets if partition.committed is not None]
    by_topic: dict[str, list[PartitionLag]] = {}
    for partition in committed:
        by_topic.setdefault(partition.topic, []).append(partition)
        labels = {**named, "topic": partition.topic, "partition": str(partition.partition)}
        yield "kafka_consumergroup_current_offset", labels, partition.committed
        if partition.lag is not None:
            yield "kafka_consumergroup_lag", labels, _offset_lag(group, partition)
            yield "kraft_consumergroup_lag_seconds", labels, partition.lag_ms and partition.lag_ms / 1000
            yield "kraft_consumergroup_stuck", labels, partition.stuck
            yield (
                "kraft_consumergroup_deleted_unread",
                labels,
                None if partition.start is None else partition.deleted,
            )
            yield "kraft_consumergroup_beyond_end", labels, partition.beyond_end
    for topic, offsets in by_topic.items():
        labels = {**named, "topic": topic}
        partitions = range(0 if group.type == SHARE else sizes.get(topic, 0))
        uncommitted = sorted(set(partitions).difference(partition.partition for partition in offsets))
        for index in uncommitted:
            yield "kafka_consumergroup_current_offset", {**labels, "partition": str(index)}, -1
            yield "kafka_consumergroup_lag", {**labels, "partition": str(index)}, -1
        total = sum(partition.committed or 0 for partition in offsets) - len(uncommitted)
        yield "kafka_consumergroup_current_offset_sum", labels, total
        if all(partition.lag is not None for partition in offsets):
            yield (
                "kafka_consumergroup_lag_sum",
                labels,
                sum(_offset_lag(group, partition) for partition in offsets),
            )


def _offset_lag(group: GroupDetails, partition: PartitionLag) -> int:
    """The lag as kafka_exporter counts it: with deleted records, and negative beyond the log's end."""
    if group.type == SHARE:  # it acknowledges single records, so no one offset tells its progress
        return partition.lag or 0
    return (partition.end or 0) - (partition.committed or 0)
