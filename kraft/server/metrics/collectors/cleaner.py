"""Collects the state of a broker's log cleaner."""

import os
from collections import Counter

from kraft.server.broker.broker import BrokerServer
from kraft.server.metrics.catalogue import CleanerMetrics
from kraft.server.metrics.exposition import Exposition


async def collect_cleaner(broker: BrokerServer, out: Exposition) -> None:
    """Add the cleaner's latest figures, and the logs that it has given up."""
    cleaner = broker.cleaner
    context = broker.context
    out.add(CleanerMetrics.DIRTIEST, int(100 * cleaner.dirtiest_ratio))
    out.add(CleanerMetrics.SINCE_RUN, round(1000 * (context.clock.monotonic() - cleaner.last_search)))
    out.add(CleanerMetrics.CLEAN_TIME, int(cleaner.last_seconds))
    out.add(CleanerMetrics.DEAD_THREADS, 0)
    by_directory = Counter(os.path.dirname(replica.log.directory) for replica in cleaner.uncleanable())
    for path in context.log_directories.states.paths:
        out.add(CleanerMetrics.UNCLEANABLE, by_directory[path], path)
