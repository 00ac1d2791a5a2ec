"""Collects the state of a broker's replicas: as totals, and for each partition."""

from kraft.server.metrics.catalogue import BrokerMetrics, ClusterMetrics, LeaderMetrics, ReplicaMetrics
from kraft.server.metrics.exposition import Exposition, SeriesRow
from metadata.image import TopicsImage
from replication.leader import LeaderRole
from replication.partition import LocalReplica
from replication.replicas import Replicas


async def collect_replica_totals(replicas: Replicas, out: Exposition) -> None:
    """Count the replicas, their producer ids, and the led partitions in each state."""
    leaders = 0
    under_replicated = 0
    under_min_isr = 0
    at_min_isr = 0
    reassigning = 0
    producer_ids = 0
    async for chunk in out.chunks(replicas):
        topics = replicas.topics
        for replica in chunk:
            producer_ids += len(replica.log.producers)
            if isinstance(role := replica.role, LeaderRole):
                missing, spare, is_moving = _health(replica, role, topics)
                leaders += 1
                under_replicated += missing > 0
                under_min_isr += spare < 0
                at_min_isr += spare == 0
                reassigning += is_moving
    out.add(BrokerMetrics.REPLICAS, len(replicas))
    out.add(BrokerMetrics.LEADERS, leaders)
    out.add(BrokerMetrics.UNDER_REPLICATED, under_replicated)
    out.add(BrokerMetrics.UNDER_MIN_ISR, under_min_isr)
    out.add(BrokerMetrics.AT_MIN_ISR, at_min_isr)
    out.add(BrokerMetrics.REASSIGNING, reassigning)
    out.add(BrokerMetrics.PRODUCER_IDS, producer_ids)


async def collect_partitions(replicas: Replicas, out: Exposition) -> None:
    """Add the series of each replica, and of each led partition."""
    of_logs = (ReplicaMetrics.SIZE, ReplicaMetrics.SEGMENTS, ReplicaMetrics.START, ReplicaMetrics.END)
    of_leaders = (
        LeaderMetrics.REPLICAS,
        LeaderMetrics.IN_SYNC,
        LeaderMetrics.UNDER_REPLICATED,
        LeaderMetrics.UNDER_MIN_ISR,
        LeaderMetrics.AT_MIN_ISR,
        LeaderMetrics.UNSTABLE,
    )
    async for chunk in out.chunks(replicas):
        logs: list[SeriesRow] = []
        leaders: list[SeriesRow] = []
        for replica in chunk:
            if replicas.by_key(replica.key) is not replica:
                continue  # deleted during the scrape
            log = replica.log
            labels = f'topic="{replica.topic}",partition="{replica.index}"'
            logs.append((labels, (log.size, log.segment_count, log.start_offset, log.end_offset)))
            if isinstance(replica.role, LeaderRole):
                leaders.append((labels, _leader_values(replica, replica.role, replicas.topics)))
        await out.add_rows(of_logs, logs)
        await out.add_rows(of_leaders, leaders)


async def collect_offsets(replicas: Replicas, out: Exposition) -> None:
    """Add kafka_exporter's offsets of each led partition."""
    async for chunk in out.chunks(replicas):
        rows = [
            (
                f'topic="{replica.topic}",partition="{replica.index}"',
                (replica.high_watermark, replica.log.start_offset),
            )
            for replica in chunk
            if isinstance(replica.role, LeaderRole) and replicas.by_key(replica.key) is replica
        ]
        await out.add_rows((ClusterMetrics.HIGH_WATERMARK, ClusterMetrics.OLDEST), rows)


def _leader_values(replica: LocalReplica, role: LeaderRole, topics: TopicsImage) -> tuple[int, ...]:
    missing, spare, _ = _health(replica, role, topics)
    end = replica.high_watermark
    return (
        len(role.replicas),
        role.in_sync,
        int(missing > 0),
        int(spare < 0),
        int(spare == 0),
        end - replica.log.last_stable_offset(end),
    )


def _health(replica: LocalReplica, role: LeaderRole, topics: TopicsImage) -> tuple[int, int, bool]:
    """The ISR's missing replicas, its surplus over min.insync.replicas, and whether a reassignment runs.

    As in Kafka, the replicas that a reassignment adds do not count as missing.
    """
    image = topics.partition(replica.topic, replica.index)
    adding, removing = ((), ()) if image is None else (image.adding, image.removing)
    assigned = len(role.replicas)
    spare = role.in_sync - min(replica.settings.min_insync_replicas, assigned)
    return assigned - len(adding) - role.in_sync, spare, bool(adding or removing)
