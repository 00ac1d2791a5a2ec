"""Lists and describes topics, with offsets, sizes, rates and health. None stands for an unknown number."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final, cast

import msgspec

from kraft.admin.operations.configs.reading import ConfigScope, describe_configs
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.reassignment.status import PartitionMove, ongoing_moves
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import PartitionKey, fetch_topics, is_internal, require_topic
from kraft.admin.operations.topics.mirrored import read_only_topics, visible_mirrors
from kraft.admin.operations.topics.offsets import EARLIEST, LATEST, list_offsets
from kraft.admin.operations.topics.sizes import TopicStorage, bucket_sizes, replica_sizes, topic_storage
from kraft.admin.operations.units import format_size
from kraft.client.cluster import CachedTopic, Partition
from kraft.process.clock import SystemClock

RATE_WINDOW: Final = 60
"""Seconds over which a rate is averaged."""


class PartitionDetail(msgspec.Struct, frozen=True):
    """A partition. `leader` is None while the partition is offline. See TopicSummary for the numbers."""

    partition: int
    leader: int | None
    leader_epoch: int
    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    start_offset: int | None
    end_offset: int | None
    records: int | None
    size: int | None
    disk_size: int | None
    rate: float | None


class TopicSummary(msgspec.Struct, frozen=True):
    """The totals of a topic. `under_replicated`, `offline` and `leaders` (by broker) count partitions.

    `records` counts offsets, and `records_at_most` marks that count as an upper bound. `written` is the sum
    of the end offsets. `size` is the bytes of one replica of each partition, and `disk_size` of all replicas.
    `rate` is the records a second in the last minute, by the records' timestamps.
    A replica that a reassignment adds is not missing, and is no part of the `replication_factor`.
    `size_is_local` marks the sizes of a tiered topic, which lack the remote segments.
    `bucket_size` is the bytes in the newest backup, which include these segments; None without a bucket.
    """

    name: str
    internal: bool
    partitions: int
    replication_factor: int
    under_replicated: int
    offline: int
    leaders: dict[int, int]
    records: int | None
    written: int | None
    size: int | None
    disk_size: int | None
    rate: float | None
    cleanup_policy: str | None = None
    records_at_most: bool = False
    size_is_local: bool = False
    bucket_size: int | None = None


class TopicList(msgspec.Struct, frozen=True):
    """Topics by name. `gaps` has the reasons for unknown numbers."""

    topics: tuple[TopicSummary, ...]
    gaps: tuple[str, ...]


class TopicDetail(msgspec.Struct, frozen=True):
    """A topic with its partitions, and the configs that are set on the topic itself.

    A topic with a `mirror` is read-only.
    """

    summary: TopicSummary
    partitions: tuple[PartitionDetail, ...]
    configs: dict[str, str]
    gaps: tuple[str, ...]
    mirror: str | None = None


class TopicMeasures(msgspec.Struct, frozen=True):
    """Offsets, rates, replica sizes and reassignments by partition, and the storage by topic."""

    starts: dict[PartitionKey, int] = {}
    ends: dict[PartitionKey, int] = {}
    rates: dict[PartitionKey, float] = {}
    sizes: dict[PartitionKey, dict[int, int]] = {}
    gaps: tuple[str, ...] = ()
    moves: dict[PartitionKey, PartitionMove] = {}
    storage: dict[str, TopicStorage] = {}
    bucket_sizes: dict[str, int] = {}


def is_upper_bound(offsets: int | None) -> bool:
    """Whether a number of offsets may exceed the number of records at these offsets. Only 0 is exact.

    Transaction markers, aborted records and compacted records take offsets too. No request rules them out:
    a leader forgets a transactional producer after a day, and a topic may have been compacted earlier.
    """
    return bool(offsets)


def records_text(records: int | None) -> str:
    """A count from offsets: `0 records`, `at most 2,002 records`."""
    if records is None:
        return "an unknown number of records"
    return ("at most " if is_upper_bound(records) else "") + counted(records, "record")


def size_text(size: int | None, is_local: bool = False) -> str:
    """`1.5 GiB`, or `at least 1.5 GiB` for the local part of a tiered topic."""
    if size is None:
        return "an unknown size"
    return f"at least {format_size(size)}" if is_local else format_size(size)


async def list_topics(target: Target, *, internal: bool = False, measured: bool = True) -> TopicList:
    """All topics. Unless `measured`, only the metadata are read."""
    topics = [topic for topic in await fetch_topics(target) if internal or not is_internal(topic)]
    return await summarize_topics(target, topics, measured=measured)


async def summarize_topics(
    target: Target, topics: Sequence[CachedTopic], *, measured: bool = True
) -> TopicList:
    """The totals of topics whose metadata are at hand."""
    measures = await measure_topics(target, topics) if measured and topics else TopicMeasures()
    return topic_list(topics, measures)


def topic_list(topics: Sequence[CachedTopic], measures: TopicMeasures) -> TopicList:
    """The totals of topics whose measures are at hand."""
    summaries = (_summary(topic, _partitions(topic, measures), measures) for topic in topics)
    return TopicList(tuple(summaries), measures.gaps)


async def describe_topic(target: Target, name: str, *, measured: bool = True) -> TopicDetail:
    """One topic. Unless `measured`, only the metadata and the configs are read."""
    topic = await require_topic(target, name)
    measures = await measure_topics(target, [topic]) if measured else TopicMeasures()
    try:
        (described,) = (await describe_configs(target, ConfigScope.TOPIC, [name])).resources
        configs = described.values(ConfigScope.TOPIC)
        gaps = measures.gaps
    except OperationError as error:
        configs = {}
        gaps = (*measures.gaps, f"the configs are unknown: {error.reason}")
    partitions = _partitions(topic, measures)
    mirror = None
    with suppress(OperationError):
        if mirrored := read_only_topics(await visible_mirrors(target)).get(name):
            mirror = mirrored.mirror
    return TopicDetail(_summary(topic, partitions, measures), partitions, configs, gaps, mirror)


async def measure_topics(
    target: Target, topics: Sequence[CachedTopic], known: Mapping[str, TopicStorage] | None = None
) -> TopicMeasures:
    """Read offsets, rates, sizes, reassignments, and the storage that is not `known`.

    The second round asks only about partitions known to have records, so a silent broker costs one timeout.
    """
    ends, sizes, moves, storage = await asyncio.gather(
        list_offsets(target, topics, LATEST),
        replica_sizes(target, topics),
        _moves(target, topics),
        topic_storage(target, topics, known or {}),
    )
    used = [key for key, end in ends.offsets.items() if end > 0]
    in_bucket, starts, recent = await asyncio.gather(
        bucket_sizes(target, sizes),
        list_offsets(target, topics, EARLIEST, partitions=used),
        list_offsets(target, topics, SystemClock().wall_ms() - RATE_WINDOW * 1000, partitions=used),
    )
    unused = {key: 0 for key, end in ends.offsets.items() if end == 0}
    rates = {
        key: 0.0 if first < 0 else max(0, ends.offsets[key] - first) / RATE_WINDOW
        for key, first in (unused | recent.offsets).items()
    }
    gaps = tuple(dict.fromkeys([*ends.gaps, *sizes.gaps, *starts.gaps, *recent.gaps]))
    return TopicMeasures(
        starts=unused | starts.offsets,
        ends=ends.offsets,
        rates=rates,
        sizes=sizes.sizes,
        gaps=gaps,
        moves=moves,
        storage=storage,
        bucket_sizes=in_bucket,
    )


async def _moves(target: Target, topics: Sequence[CachedTopic]) -> dict[PartitionKey, PartitionMove]:
    """The reassignments, if a live broker has a replica out of sync. Empty if the request fails."""
    partitions = (
        partition
        for topic in topics
        for partition in topic.partitions
        if len(partition.isr) < len(partition.replicas)
    )
    behind = {
        broker for partition in partitions for broker in partition.replicas if broker not in partition.isr
    }
    if behind.isdisjoint(target.cluster.brokers):
        return {}
    try:  # without a quorum, the request would block a shared connection
        async with asyncio.timeout(target.broker_timeout), target.with_settings() as own:
            return {move.key: move for move in await ongoing_moves(own)}
    except OperationError, TimeoutError:
        return {}


def _partitions(topic: CachedTopic, measures: TopicMeasures) -> tuple[PartitionDetail, ...]:
    def detail(partition: Partition) -> PartitionDetail:
        key = topic.name, partition.index
        start = measures.starts.get(key)
        end = measures.ends.get(key)
        sizes = measures.sizes.get(key)
        return PartitionDetail(
            partition=partition.index,
            leader=None if partition.leader < 0 else partition.leader,
            leader_epoch=partition.leader_epoch,
            replicas=partition.replicas,
            isr=partition.isr,
            start_offset=start,
            end_offset=end,
            records=None if start is None or end is None else max(0, end - start),
            size=max(sizes.values()) if sizes else None,
            disk_size=sum(sizes.values()) if sizes and sizes.keys() >= set(partition.replicas) else None,
            rate=measures.rates.get(key),
        )

    return tuple(map(detail, topic.partitions))


def _summary(
    topic: CachedTopic, partitions: Sequence[PartitionDetail], measures: TopicMeasures
) -> TopicSummary:
    def factor(partition: PartitionDetail) -> int:
        move = measures.moves.get((topic.name, partition.partition))
        if move is not None and {*move.before, *move.after} == set(partition.replicas):
            return len(move.before)
        return len(partition.replicas)

    storage = measures.storage.get(topic.name) or TopicStorage()
    leaders = [detail.leader for detail in partitions if detail.leader is not None]
    factors = [factor(detail) if measures.moves else len(detail.replicas) for detail in partitions]
    records = _total([detail.records for detail in partitions])
    return TopicSummary(
        topic.name,
        is_internal(topic),
        len(partitions),
        replication_factor=min(factors, default=0),
        under_replicated=sum(
            len(detail.isr) < its_factor for detail, its_factor in zip(partitions, factors, strict=True)
        ),
        offline=len(partitions) - len(leaders),
        leaders={broker: leaders.count(broker) for broker in sorted(set(leaders))},
        records=records,
        written=_total([detail.end_offset for detail in partitions]),
        size=_total([detail.size for detail in partitions]),
        disk_size=_total([detail.disk_size for detail in partitions]),
        rate=_total([detail.rate for detail in partitions]),
        cleanup_policy=storage.cleanup_policy,
        records_at_most=is_upper_bound(records),
        size_is_local=storage.is_tiered,
        bucket_size=measures.bucket_sizes.get(topic.name),
    )


def _total[N: (int, float)](parts: list[N | None]) -> N | None:
    return None if None in parts else sum(cast("list[N]", parts))
