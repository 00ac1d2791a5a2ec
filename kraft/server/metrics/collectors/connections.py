"""Collects the connections of a broker's clients."""

from collections import Counter, defaultdict
from typing import Final

from kraft.server.broker.broker import BrokerServer
from kraft.server.metrics.catalogue import ConnectionMetrics
from kraft.server.metrics.exposition import Exposition
from kraft.server.metrics.naming import MetricSpec
from kraft.server.metrics.rates import RecentRatio

MOST_LIBRARIES: Final = 100
LONGEST_LIBRARY: Final = 100
"""Limits on client software names: the number of series, and the characters of a label."""
PROCESSOR: Final = 0
"""The label `networkProcessor`. A broker has one event loop."""


class ConnectionCollector:
    """Collects the open, new and ended connections of each listener."""

    def __init__(self, broker: BrokerServer) -> None:
        self._listeners = broker.listeners
        self._context = broker.context
        self._rates: dict[tuple[MetricSpec, str], RecentRatio] = defaultdict(RecentRatio)

    async def __call__(self, out: Exposition) -> None:
        own = self._context.metadata.image.brokers.get(self._context.node_id)
        advertised = [endpoint.listener for endpoint in (own.endpoints if own else ())]
        by_listener = Counter(dict.fromkeys(advertised, 0))
        by_library: Counter[tuple[str, str, str]] = Counter()
        async for chunk in out.chunks(tuple(self._listeners.connections)):
            for connection in chunk:
                (name, version) = connection.session.software
                listener = connection.session.listener
                by_listener[listener] += 1
                by_library[name[:LONGEST_LIBRARY], version[:LONGEST_LIBRARY], listener] += 1
        for listener, count in by_listener.items():
            out.add(ConnectionMetrics.OPEN, count, listener, PROCESSOR)
        for labels, count in by_library.most_common(MOST_LIBRARIES):
            out.add(ConnectionMetrics.SOFTWARE, count, *labels, PROCESSOR)
        for listener in dict.fromkeys([*advertised, *self._listeners.counts.opened]):
            self._add_changes(listener, out)

    def _add_changes(self, listener: str, out: Exposition) -> None:
        counts = self._listeners.counts
        now = self._context.clock.monotonic()
        for total, rate, count in (
            (ConnectionMetrics.CREATED, ConnectionMetrics.CREATION_RATE, counts.opened[listener]),
            (ConnectionMetrics.CLOSED, ConnectionMetrics.CLOSE_RATE, counts.closed(listener)),
        ):
            out.add(total, count, listener, PROCESSOR)
            out.add(rate, self._rates[rate, listener].per_second(count, now), listener, PROCESSOR)
        out.add(ConnectionMetrics.BLOCKED, round(counts.blocked[listener] * 1e9), listener)
