"""Collects how a broker's replicas keep up with their leaders."""

from collections import defaultdict
from typing import Final

from kafkawire.aliases import TopicIdPartition
from kraft.server.broker.broker import BrokerServer
from kraft.server.metrics.catalogue import BrokerMetrics
from kraft.server.metrics.exposition import Exposition
from kraft.server.metrics.rates import RecentRatio
from replication.follower import FollowerRole

_CLIENT_ID: Final = "Replica"


class _FetchRate:
    """The fetches per second from one leader, through the restarts of the session that counts them."""

    def __init__(self) -> None:
        self._total = 0
        self._in_session = 0
        self._rate = RecentRatio()

    def read(self, in_session: int, now: float) -> float | None:
        self._total += in_session - self._in_session if in_session >= self._in_session else in_session
        self._in_session = in_session
        return self._rate.per_second(self._total, now)


class FollowerCollector:
    """Collects the largest lag and the lowest fetch rate. Both are 0 if the broker follows nobody."""

    def __init__(self, broker: BrokerServer) -> None:
        self._broker = broker
        self._rates: dict[int, _FetchRate] = {}

    async def __call__(self, out: Exposition) -> None:
        fetchers = self._broker.replicas.fetchers
        now = self._broker.context.clock.monotonic()
        busy = {
            leader: fetcher.fetches_in_session for leader, fetcher in fetchers.items() if fetcher.partitions
        }
        self._rates = {leader: self._rates.get(leader) or _FetchRate() for leader in busy}
        rates = [self._rates[leader].read(count, now) for leader, count in busy.items()]
        known = [rate for rate in rates if rate is not None]
        out.add(BrokerMetrics.FOLLOWER_FETCH_RATE, min(known, default=None) if rates else 0, _CLIENT_ID)
        out.add(BrokerMetrics.REPLICATION_IN, sum(fetcher.received_bytes for fetcher in fetchers.values()))
        out.add(BrokerMetrics.FOLLOWER_LAG, await self._largest_lag(out), _CLIENT_ID)

    async def _largest_lag(self, out: Exposition) -> int | None:
        """An in-sync replica has all committed records, so a healthy broker asks no leader."""
        replicas = self._broker.replicas
        behind: dict[int, list[TopicIdPartition]] = defaultdict(list)
        async for chunk in out.chunks(replicas):
            for replica in chunk:
                if isinstance(role := replica.role, FollowerRole):
                    image = replicas.topics.partition(replica.topic, replica.index)
                    if image is not None and replicas.local_id not in image.isr:
                        behind[role.leader_id].append(replica.key)
        ranges = await self._broker.high_watermarks.ask_each(behind)
        largest = 0
        async for keys in out.chunks(key for partition_keys in behind.values() for key in partition_keys):
            for key in keys:
                if (at_leader := ranges.get(key)) is None:
                    return None
                if (own := replicas.by_key(key)) is not None:
                    largest = max(largest, at_leader[1] - own.log.end_offset)
        return largest
