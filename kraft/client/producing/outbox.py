"""The record accumulator of all producers: partitioning, a lane per partition, and a bounded buffer."""

from __future__ import annotations

import asyncio
import operator
import time
from collections.abc import Awaitable, Callable

from msgspec.structs import replace

from kafkawire.errors import KafkaError
from kraft.client.cluster import Cluster
from kraft.client.producing.batches import BATCH_OVERHEAD, Delivery, PendingBatch, Producer, record_size
from kraft.client.producing.lanes import (
    Acknowledged,
    Lane,
    LaneContext,
    ProducerOptions,
    closed,
    refresh_if_possible,
)
from kraft.client.producing.partitioning import partition_for_key

Headers = list[tuple[str, bytes | None]]
ClockMs = Callable[[], int]

_METADATA_MAX_AGE = 300.0
"""Seconds between checks for new partitions (`metadata.max.age.ms`)."""


def wall_clock_ms() -> int:
    """Milliseconds since the epoch."""
    return time.time_ns() // 1_000_000


def ignore(_: object) -> None:
    """A callback that does nothing."""


class Outbox:
    """Buffers records. `identity` returns producer id and epoch; `on_failed` gets a failed lane's error."""

    def __init__(
        self,
        cluster: Cluster,
        options: ProducerOptions,
        identity: Callable[[], Awaitable[Producer]],
        on_acknowledged: Callable[[Acknowledged], None],
        on_failed: Callable[[KafkaError], None],
        clock_ms: ClockMs,
    ) -> None:
        self._cluster = cluster
        self._options = options
        self._context = LaneContext(cluster, options, identity, on_acknowledged, self._released, on_failed)
        self._clock_ms = clock_ms
        self._lanes: dict[tuple[str, int], Lane] = {}
        self._rotation: dict[str, int] = {}
        self._refreshing: asyncio.Task[None] | None = None
        self._buffered = 0
        self._closed = False
        self._room = asyncio.Event()
        self._room.set()

    @property
    def is_empty(self) -> bool:
        """True if no batch is waiting or in flight."""
        return all(lane.is_empty for lane in self._lanes.values())

    @property
    def pending_records(self) -> int:
        """The number of records that are waiting or in flight."""
        return sum(lane.pending_records for lane in self._lanes.values())

    def write_transactions(self, transactional_id: str, newest: int) -> None:
        """Make later records transactional, and send them with Produce versions up to `newest`."""
        self._context = replace(self._context, transactional_id=transactional_id, newest=newest)

    async def add(
        self,
        topic: str,
        partition: int,
        key: bytes | None,
        value: bytes | None,
        timestamp_ms: int | None = None,
        headers: Headers | None = None,
    ) -> Delivery:
        """Add a record to its lane, waiting while the buffer is full. A failed lane raises its error."""
        if timestamp_ms is not None:
            timestamp_ms = operator.index(timestamp_ms)  # TypeError for a float, before it spoils a batch
        lane = self._lanes.get((topic, partition))
        if lane is None:
            if self._closed:
                raise closed()
            lane = self._lanes[topic, partition] = Lane(self._context, topic, partition)
        while self._buffered > self._options.buffer_size:
            self._room.clear()
            await self._room.wait()
        size = record_size(key, value)
        timestamp = self._clock_ms() if timestamp_ms is None else timestamp_ms
        if headers:
            size += sum(record_size(name.encode(), content) for name, content in headers)
            delivery = lane.add((timestamp, key, value, headers), size)
        else:
            delivery = lane.add((timestamp, key, value), size)
        self._buffered += size
        if delivery.begins_batch:
            self._refresh_if_old(topic)
            await asyncio.sleep(0)  # lets the previous batch be sent, even if the caller never yields
        return delivery

    def _refresh_if_old(self, topic: str) -> None:
        age = asyncio.get_running_loop().time() - self._cluster.refreshed_at
        is_old = age > _METADATA_MAX_AGE and topic in self._cluster.topics
        if is_old and (self._refreshing is None or self._refreshing.done()):
            self._refreshing = asyncio.create_task(refresh_if_possible(self._cluster, topic))

    async def partition_for(self, topic: str, key: bytes | None) -> int:
        """Choose a partition by key, as Kafka's clients do. Without a key, rotate batch by batch."""
        known = self._cluster.topics.get(topic)
        count = len(known.partitions) if known is not None else await self._cluster.partition_count(topic)
        if key is not None:
            return partition_for_key(key, count)
        current = self._rotation.get(topic, 0) % count
        lane = self._lanes.get((topic, current))
        if lane is not None and not lane.is_filling:
            current = (current + 1) % count
        self._rotation[topic] = current
        return current

    async def flush(self) -> None:
        """Wait until every record is stored or has failed; raises the error of the first failed lane."""
        lanes = list(self._lanes.values())
        for lane in lanes:
            lane.hurry()
        failures = []
        for lane in lanes:
            try:
                await lane.drained()
            except KafkaError as error:
                failures.append(error)
        if failures:
            raise failures[0]

    async def abandon(self, error: KafkaError, patience: float) -> None:
        """Drop unsent records and all sequence numbers. Batches in flight get `patience` seconds in total."""
        deadline = asyncio.get_running_loop().time() + patience
        lanes, self._lanes = self._lanes, {}
        for lane in lanes.values():
            await lane.abandon(error, max(0.0, deadline - asyncio.get_running_loop().time()))
        await asyncio.gather(*(lane.task for lane in lanes.values()), return_exceptions=True)

    async def close(self) -> None:
        """Stop at once; pending deliveries fail."""
        self._closed = True
        tasks = [lane.task for lane in self._lanes.values()]
        if self._refreshing is not None:
            tasks.append(self._refreshing)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def _released(self, batch: PendingBatch) -> None:
        """Free the buffer space of a batch that has left its lane."""
        self._buffered -= batch.size - BATCH_OVERHEAD
        self._room.set()
