"""Trials of a healed cluster whose store is slow or away."""

from chaos.bucket.conditions import EVENTS, LAST_ROUND
from chaos.bucket.judged_cluster import JudgedCluster
from chaos.bucket.readers import Auditor
from chaos.bucket.stores import SLOW_LATENCY, StoreFault, Trouble
from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.machines.nodes import LEAVE_TIMEOUT
from kraft.client.cluster import ClusterClient

NAME = EVENTS, 0
MAX_READS = 2
"""Remote segments for one search, and indexes of aborts for one batch. One transaction is open at a time."""


class ColdReader(Auditor):
    """Reads one batch and searches one time, from an empty cache and a slow store."""

    async def session(self, cluster: ClusterClient) -> None:
        own = self.own
        stores = self.own.world.stores
        remote = next(own.replicas(NAME)).log.remote
        spans = [] if remote is None else own.catalogs.reader.segments(remote)
        if remote is not None and spans and not own.ledger(NAME).may_fork:
            await cluster.metadata(())
            stores.reads.clear()
            while not await self.search(cluster, NAME, 0.9):
                await self.pause(0.3)
            if (count := stores.count_reads(span.content for span in spans)) > MAX_READS:
                raise ViolationError(f"a search by time reads {count} remote segments")
            stores.faults[:] = [StoreFault(Trouble.SLOW)]
            positions = {NAME: remote.start_offset}
            while positions[NAME] == remote.start_offset:
                await self.fetch(cluster, self.leader(NAME), positions, (1, 1), is_committed=True)
                if (count := stores.count_reads(span.aborted for span in spans if span.aborted)) > MAX_READS:
                    raise ViolationError(f"the read of one batch takes {count} indexes of aborts")
            stores.faults.clear()
            # The next trial times a scan, so the slow requests must have ended.
            await self.sleep_until(self.now + 2 * max(SLOW_LATENCY))
            own.world.exercised["cold reads counted"] += 1
        self.stopping.set()


def write_without_store(own: JudgedCluster) -> None:
    """Check that writes go on. Only an unclean election lets a tiered partition wait for its store."""
    count = len(own.promises)

    def is_fine() -> bool:
        topic = own.image.topics.get(EVENTS)
        return (
            topic is None
            or len(own.promises) > count
            or any(partition.recovering for partition in topic.partitions)
        )

    own.world.until("writes wait for the store", lambda: own.serves() and is_fine())


def stop_without_store(own: JudgedCluster) -> None:
    """Check that a broker stops in time while its requests hang. Raises ViolationError."""
    world = own.world
    stopped = list[bool]()
    own.faults.restart(own.brokers[0], lambda: stopped.append(True))
    bound = LAST_ROUND + LEAVE_TIMEOUT + 1
    world.until("a broker does not stop while the store is away", lambda: stopped, bound)
