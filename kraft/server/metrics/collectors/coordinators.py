"""Collects the states and load times of a broker's coordinators."""

from collections import Counter
from statistics import fmean
from typing import Any, Final

from coordinator.group.classic import group
from kraft.server.broker.broker import BrokerServer
from kraft.server.broker.coordination.runtime import CoordinatorRuntime
from kraft.server.metrics.catalogue import CoordinatorMetrics as Metrics
from kraft.server.metrics.exposition import Exposition
from kraft.server.metrics.naming import MetricSpec

_OF_STATES: Final = {
    group.Empty: Metrics.EMPTY_GROUPS,
    group.PreparingRebalance: Metrics.PREPARING_GROUPS,
    group.CompletingRebalance: Metrics.COMPLETING_GROUPS,
    group.Stable: Metrics.STABLE_GROUPS,
    group.Removed: Metrics.DEAD_GROUPS,
}


async def collect_coordinators(broker: BrokerServer, out: Exposition) -> None:
    """Add the series of groups, transactions, share state and the schema registry."""

    def add(runtime: CoordinatorRuntime[Any], longest: MetricSpec, mean: MetricSpec | None = None) -> None:
        times_ms = [round(seconds * 1000) for seconds in runtime.load_seconds.values()] or [0]
        out.add(longest, max(times_ms))
        if mean is not None:
            out.add(mean, fmean(times_ms))
        for state, count in runtime.partition_counts().items():
            out.add(Metrics.PARTITIONS, count, runtime.topic, state)

    add(broker.groups.runtime, Metrics.GROUP_LOAD_MAX, Metrics.GROUP_LOAD_AVG)
    add(broker.transactions.coordinator.runtime, Metrics.TRANSACTION_LOAD_MAX, Metrics.TRANSACTION_LOAD_AVG)
    add(broker.context.shares.runtime, Metrics.SHARE_LOAD_MAX, Metrics.SHARE_LOAD_AVG)
    if (registry := broker.context.registry.runtime).indices():
        add(registry, Metrics.REGISTRY_LOAD)


async def collect_group_counts(broker: BrokerServer, out: Exposition) -> None:
    """Count the groups of the classic protocol, by their states."""
    runtime = broker.groups.runtime
    states = Counter[type]()
    for index in runtime.indices():
        if (shard := runtime.shard(index)) is not None:
            async for chunk in out.chunks(tuple(shard.classic.groups.values())):
                states.update(type(group.state) for group in chunk)
    out.add(Metrics.GROUPS, states.total())
    for state, metric in _OF_STATES.items():
        out.add(metric, states[state])
