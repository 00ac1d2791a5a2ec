"""Counts the requests that wait on a broker's partitions. Only a scrape pays for that, and no request."""

from kraft.server.broker.broker import BrokerServer
from kraft.server.broker.handlers.records.fetch import waiting_fetches
from kraft.server.metrics.catalogue import RequestMetrics
from kraft.server.metrics.exposition import Exposition


async def collect_purgatories(broker: BrokerServer, out: Exposition) -> None:
    """A request is one operation, and has an entry for each partition on which it waits."""
    produces: set[int] = set()
    produce_entries = 0
    watchers: set[object] = set()
    async for replicas in out.chunks(broker.replicas):
        for replica in replicas:
            produces.update(map(id, replica.purgatory.waiters()))
            produce_entries += len(replica.purgatory)
            watchers.update(replica.watchers)
    async for sessions in out.chunks(broker.fetch_sessions.sessions()):
        watchers.update(session.quiet.waiting for session in sessions if session.quiet is not None)
    fetches = 0
    fetch_entries = 0
    async for chunk in out.chunks(watchers):
        for requests, partitions in map(waiting_fetches, chunk):
            fetches += requests
            fetch_entries += requests * partitions
    out.add(RequestMetrics.DELAYED, len(produces), "Produce")
    out.add(RequestMetrics.DELAYED, fetches, "Fetch")
    out.add(RequestMetrics.PURGATORY, produce_entries, "Produce")
    out.add(RequestMetrics.PURGATORY, fetch_entries, "Fetch")
