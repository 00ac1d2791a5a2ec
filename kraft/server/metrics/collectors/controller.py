"""Collects the cluster's state, its elections, and the times of a controller's decisions."""

import time
from collections.abc import Callable
from functools import partial
from itertools import chain

from kraft.server.controller.service import ControllerService
from kraft.server.metrics.catalogue import ClusterMetrics, ControllerMetrics
from kraft.server.metrics.exposition import Exposition, SeriesRow
from kraft.server.metrics.rates import WINDOW
from kraft.server.metrics.stage_times import StageTimes
from metadata.image import PartitionEntry
from metadata.records import NO_LEADER


class ControllerCollector:
    """Collects a controller's totals."""

    def __init__(self, service: ControllerService) -> None:
        self._service = service

    async def __call__(self, out: Exposition) -> None:
        image = self._service.image
        fenced = sum(broker.fenced for broker in image.brokers.values())
        out.add(ControllerMetrics.ACTIVE, self._service.active)
        out.add(ControllerMetrics.APPLIED_OFFSET, self._service.image.offset)
        out.add(ControllerMetrics.FAULTS, self._service.faults)
        elections = self._service.elections
        out.add(ControllerMetrics.ELECTIONS, elections.count)
        out.add(ControllerMetrics.UNCLEAN_ELECTIONS, sum(elections.unclean.values()))
        for reason, count in elections.unclean.items():
            out.add(ControllerMetrics.UNCLEAN_REASONS, count, reason.value)
        out.add(ControllerMetrics.ACTIVE_BROKERS, len(image.brokers) - fenced)
        out.add(ControllerMetrics.FENCED_BROKERS, fenced)
        out.add(ControllerMetrics.TOPICS, len(image.topics))
        partitions = 0
        offline = 0
        imbalance = 0
        async for chunk in out.chunks(chain.from_iterable(topic.partitions for topic in image.topics)):
            partitions += len(chunk)
            for partition in chunk:
                offline += partition.leader == NO_LEADER
                imbalance += partition.leader != partition.preferred_leader
        out.add(ControllerMetrics.PARTITIONS, partitions)
        out.add(ControllerMetrics.OFFLINE, offline)
        out.add(ControllerMetrics.IMBALANCE, imbalance)


class DecisionCollector:
    """Times a sample of the steps of a controller's decisions, from the collector's creation on."""

    def __init__(self, service: ControllerService) -> None:
        self._times = StageTimes()
        self._count = 0
        self._window_began = time.monotonic()
        service.timed = self._timed

    def _timed(self, step: Callable[[], None]) -> Callable[[], None]:
        self._count += 1
        return step if self._count % self._times.stride else partial(self._run, step, time.monotonic())

    def _run(self, step: Callable[[], None], due: float) -> None:
        began = time.monotonic()
        step()
        self._times.add((began - due, time.monotonic() - began))

    async def __call__(self, out: Exposition) -> None:
        if time.monotonic() - self._window_began >= WINDOW:
            self._window_began = time.monotonic()
            self._times.begin_window()
        for quantile, (waited, worked) in self._times.quantiles().items():
            out.add(ControllerMetrics.QUEUE_TIME, waited, quantile)
            out.add(ControllerMetrics.WORK_TIME, worked, quantile)


async def collect_cluster(service: ControllerService, out: Exposition) -> None:
    """On the active controller, add the series of each broker, topic and partition, led or not."""
    if not service.active:
        return
    image = service.image
    brokers = image.active_brokers()
    out.add(ClusterMetrics.BROKERS, len(brokers))
    for broker in brokers:
        for endpoint in broker.endpoints[:1]:
            out.add(ClusterMetrics.BROKER_INFO, 1, broker.broker_id, f"{endpoint.host}:{endpoint.port}")
    topics = ((f'topic="{topic.name}"', [len(topic.partitions)]) for topic in image.topics)
    await out.add_rows([ClusterMetrics.PARTITIONS], topics)
    of_partitions = (
        ClusterMetrics.LEADER,
        ClusterMetrics.PREFERRED,
        ClusterMetrics.REPLICAS,
        ClusterMetrics.IN_SYNC,
        ClusterMetrics.UNDER_REPLICATED,
    )
    await out.add_rows(of_partitions, map(_partition_row, image.topics.partitions()))


def _partition_row(entry: PartitionEntry) -> SeriesRow:
    topic, index, partition = entry
    leader = partition.leader
    replicas = len(partition.replicas)
    in_sync = len(partition.isr)
    values = (leader, int(leader == partition.preferred_leader), replicas, in_sync, int(in_sync < replicas))
    return f'topic="{topic.name}",partition="{index}"', values
