"""Collects the scheduler's figures, the memory budget and the cleaner's backlog."""

import time

from kafkawire.private.load import UNCLASSIFIED
from kraft.server.broker.broker import BrokerServer
from kraft.server.broker.monitoring.load_monitor import sample_loop
from kraft.server.broker.monitoring.load_window import busy_seconds
from kraft.server.metrics.catalogue import LoadMetrics
from kraft.server.metrics.exposition import Exposition


class SchedulerCollector:
    """Collects the time and the queues of each class. The unclassified rest counts from the creation."""

    def __init__(self) -> None:
        self._previous = sample_loop(time.monotonic())
        self._unclassified = 0.0

    async def __call__(self, out: Exposition) -> None:
        sample = sample_loop(time.monotonic())
        self._unclassified += busy_seconds(self._previous, sample)[UNCLASSIFIED]
        self._previous = sample
        out.add(LoadMetrics.BUSY, self._unclassified, UNCLASSIFIED)
        for work_class, usage in sample.usage.items():
            out.add(LoadMetrics.BUSY, usage.busy, work_class.value)
            out.add(LoadMetrics.QUEUED_TURNS, usage.queued_turns, work_class.value)
            out.add(LoadMetrics.WAITED, usage.waited, work_class.value)
            out.add(LoadMetrics.WAITING, usage.waiting_lanes, work_class.value)
            out.add(LoadMetrics.LONGEST_WAIT, usage.longest_wait, work_class.value)


async def collect_broker_load(broker: BrokerServer, out: Exposition) -> None:
    """Add the series that only brokers have."""
    load = broker.context.load.describe(broker.context.clock.monotonic())
    budget = broker.listeners.budget
    out.add(LoadMetrics.OVERLOADED, load.loop is not None and load.loop.is_overloaded)
    out.add(LoadMetrics.CLEANER_BACKLOG, load.cleaner_backlog_bytes)
    out.add(LoadMetrics.MEMORY_LIMIT, budget.limit)
    out.add(LoadMetrics.MEMORY_WAITS, broker.listeners.memory_waits().connections)
    accounts = {
        "incoming": budget.incoming,
        "working": budget.working,
        "unread": budget.unread,
        "rebalances": budget.rebalances,
        "fetches": budget.fetches,
        "http": budget.http,
    }
    for use, account in accounts.items():
        out.add(LoadMetrics.MEMORY_USED, account.used, use)
