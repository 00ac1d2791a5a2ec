"""Collects the rates and the throttling of a broker's clients."""

from collections.abc import Hashable
from typing import Final, cast
from urllib.parse import quote

from kraft.server.broker.broker import BrokerServer
from kraft.server.metrics.catalogue import ClientRateMetrics, QuotaMetrics
from kraft.server.metrics.exposition import Exposition, SeriesRow, label
from metadata.quotas.buckets import RateBucket
from metadata.quotas.rules import USER, QuotaKind, entity_text

_OF_CLIENTS: Final = {
    QuotaKind.PRODUCE: (ClientRateMetrics.PRODUCED, ClientRateMetrics.PRODUCE_WAIT),
    QuotaKind.FETCH: (ClientRateMetrics.FETCHED, ClientRateMetrics.FETCH_WAIT),
    QuotaKind.REQUEST: (ClientRateMetrics.WORKED, ClientRateMetrics.WORK_WAIT),
}


async def collect_quotas(broker: BrokerServer, out: Exposition) -> None:
    """Collect the waits of each stored quota, the muted connections and the tracked buckets."""
    quotas = broker.context.quotas
    for (kind, entity), counts in quotas.report.counts.items():
        out.add(QuotaMetrics.THROTTLES, counts.times, kind.value, entity_text(entity))
        out.add(QuotaMetrics.THROTTLE_TIME, round(counts.seconds, 3), kind.value, entity_text(entity))
    for kind, buckets in quotas.buckets.items():
        out.add(QuotaMetrics.BUCKETS, len(buckets), kind.value)
    muted = 0
    async for chunk in out.chunks(tuple(broker.listeners.connections)):
        muted += sum(connection.is_muted for connection in chunk)
    out.add(QuotaMetrics.MUTED, muted)


async def collect_client_rates(broker: BrokerServer, out: Exposition) -> None:
    """Add the rate and the mean wait of each bucket."""
    now = broker.context.clock.monotonic
    for kind, metrics in _OF_CLIENTS.items():
        if buckets := broker.context.quotas.buckets[kind].items():
            await out.add_rows(metrics, (_row(key, bucket, now()) for key, bucket in buckets))


def _row(key: Hashable, bucket: RateBucket, now: float) -> SeriesRow:
    """The key is a `Limit.bucket`. Kafka writes a user's name as in a URL."""
    texts = cast("tuple[str, ...]", key)
    labels = (
        label("user", quote(name, safe="", errors="replace")) if kind == USER else label("client_id", name)
        for kind, name in zip(texts[::2], texts[1::2], strict=True)
    )
    rate, wait = bucket.usage(now)
    return ",".join(labels), (round(rate, 3), round(wait * 1000, 3))
