"""Collects a broker's work with the bucket. A broker without a bucket has no such series."""

from collections import Counter

from kraft.server.broker.broker import BrokerServer
from kraft.server.metrics.catalogue import BucketMetrics
from kraft.server.metrics.exposition import Exposition
from metadata.configs.bucket_keys import BACKUP_INTERVAL
from metadata.controller.settings.tiering import is_left_out
from replication.backups.names import CatalogName
from replication.tiers.limits import uploaded_end


async def collect_bucket(broker: BrokerServer, out: Exposition) -> None:
    """Add the age of the backup, and the requests to the store."""
    if (service := broker.context.bucket.loaded) is None:
        return
    access = service.access
    counters = service.access.counters
    out.add(BucketMetrics.PROBLEMS, len(access.problems) + len(access.damage.entries))
    for verb in ("put", "get", "list", "delete"):
        out.add(BucketMetrics.REQUESTS, counters.requests[verb], verb)
        out.add(BucketMetrics.ERRORS, counters.errors[verb], verb)
    out.add(BucketMetrics.DOWNLOADED, counters.bytes["get"])
    out.add(BucketMetrics.COPIED, counters.bytes["put"])
    out.add(BucketMetrics.COPIES, counters.requests["put"])
    out.add(BucketMetrics.FAILED_COPIES, counters.errors["put"])
    out.add(BucketMetrics.DELETIONS, counters.requests["delete"])
    out.add(BucketMetrics.FAILED_DELETIONS, counters.errors["delete"])
    out.add(BucketMetrics.FETCHED, service.reads.bytes)
    out.add(BucketMetrics.FETCHES, service.reads.requests)
    out.add(BucketMetrics.FAILED_FETCHES, service.reads.errors)
    if access.image.bucket.url:
        point = CatalogName.parse(access.image.bucket.restore_point)
        out.add(BucketMetrics.POINT_TIME, 0 if point is None else point.time_ms / 1000)
        out.add(
            BucketMetrics.INTERVAL, access.base.configuration.current(access.image, BACKUP_INTERVAL) / 1000
        )
        if (age_ms := service.backup.age_ms) is not None:
            out.add(BucketMetrics.AGE, age_ms / 1000)


async def collect_remote_logs(broker: BrokerServer, out: Exposition) -> None:
    """Add the sums of each topic's led partitions."""
    if broker.context.bucket.loaded is None:
        return
    sizes = Counter[str]()
    lags = Counter[str]()
    async for chunk in out.chunks(broker.replicas.led()):
        for replica in chunk:
            remote = replica.log.remote
            is_hosted = broker.replicas.by_key(replica.key) is replica
            if (
                remote is not None
                and is_hosted
                and not is_left_out(broker.replicas.image.configs.topic(replica.topic))
            ):
                sizes[replica.topic] += remote.size
                lags[replica.topic] += replica.log.end_offset - max(
                    uploaded_end(replica), replica.log.start_offset
                )
    async for topics in out.chunks(sizes):
        rows = [(f'topic="{topic}"', (sizes[topic], lags[topic])) for topic in topics]
        await out.add_rows((BucketMetrics.SIZE, BucketMetrics.LAG), rows)
