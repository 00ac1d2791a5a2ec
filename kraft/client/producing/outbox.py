"""The record accumulator of all producers: partitioning, a lane per partition, and a bounded buffer."""

import asyncio
import operator
import time
from bisect import bisect_right
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from itertools import accumulate

from msgspec.structs import replace

from kafkawire.compression import Compression
from kafkawire.errors import KafkaError
from kafkawire.records import NewRecord
from kraft.client.cluster import ClusterClient
from kraft.client.producing.batches import (
    BATCH_OVERHEAD,
    MAX_RECORDS,
    RECORD_OVERHEAD,
    Delivery,
    PendingBatch,
    Producer,
    headers_size,
    record_size,
)
from kraft.client.producing.dispatcher import Dispatcher, refresh_if_possible
from kraft.client.producing.lanes import (
    Acknowledged,
    Lane,
    LaneContext,
    ProducerOptions,
    closed,
)
from kraft.client.producing.lanes import ignore as ignore  # noqa: PLC0414
from kraft.client.producing.partitioning import partition_for_key

HeaderList = list[tuple[str, bytes | None]]
ClockMs = Callable[[], int]

_FEW_RECORDS_BYTES = MAX_RECORDS * RECORD_OVERHEAD
"""A batch up to this size has fewer than MAX_RECORDS records."""


def wall_clock_ms() -> int:
    """Milliseconds since the epoch."""
    return time.time_ns() // 1_000_000


class Outbox:
    """Buffers records. `identity` returns producer id and epoch; `on_failed` gets a failed lane's error."""

    def __init__(
        self,
        cluster: ClusterClient,
        options: ProducerOptions,
        identity: Callable[[], Awaitable[Producer]],
        on_acknowledged: Callable[[Acknowledged], None],
        on_failed: Callable[[KafkaError], None],
        clock_ms: ClockMs,
    ) -> None:
        self._cluster = cluster
        self._options = options
        context = LaneContext(cluster, options, identity, on_acknowledged, self._released, on_failed)
        self._dispatcher = Dispatcher[Lane](context)
        self._clock_ms = clock_ms
        self._lanes: dict[tuple[str, int], Lane] = {}
        self.rotation: dict[str, int] = {}
        """The partition of each topic that takes records without a key."""
        self._on_lost: Callable[[KafkaError, int, str], None] | None = None
        self._refreshing: asyncio.Task[None] | None = None
        self._buffered = 0
        self._closed = False
        self._room = asyncio.Event()
        self._room.set()

    @property
    def is_empty(self) -> bool:
        """True if no batch is waiting or in flight."""
        return all(lane.is_empty for lane in self._dispatcher.active)

    @property
    def pending_records(self) -> int:
        """The number of records that are waiting or in flight."""
        return sum(lane.pending_records for lane in self._dispatcher.active)

    @property
    def is_full(self) -> bool:
        """True while senders must wait for `room`."""
        return self._buffered > self._options.buffer_size

    def must_yield(self, topic: str, partition: int) -> bool:
        """Whether a sender that has begun a batch should let the event loop send the earlier batches."""
        return self._lane(topic, partition).batch_is_full or self._dispatcher.is_linger_overdue

    def _configure(self, **changes: object) -> None:
        self._dispatcher.context = replace(self._dispatcher.context, **changes)

    def know_identity(self, known: Callable[[], Producer | None]) -> None:
        """Save a task for each round of requests; see `LaneContext`. Call this before the first record."""
        self._configure(known_identity=known)

    def isolate_failures(self, on_lost: Callable[[KafkaError, int], None]) -> None:
        """Serve independent senders: a refused record fails alone, and later calls do not raise its error.

        `on_lost` gets the error and the number of the failed records that no sender awaits.
        """
        self.isolate_topics(lambda error, count, _: on_lost(error, count))

    def isolate_topics(self, on_lost: Callable[[KafkaError, int, str], None]) -> None:
        """Like `isolate_failures`. `on_lost` also gets the records' topic."""
        self._configure(isolating=True, failed=ignore)
        self._on_lost = on_lost

    def write_transactions(self, transactional_id: str, newest: int) -> None:
        """Make later records transactional, and send them with Produce versions up to `newest`."""
        self._configure(transactional_id=transactional_id, newest=newest)

    def check_each_send(self, check: Callable[[], None]) -> None:
        """Call `check` right before each request; see `LaneContext`. Call this before the first record."""
        self._configure(check_send=check)

    async def add(
        self,
        topic: str,
        partition: int,
        key: bytes | None,
        value: bytes | None,
        timestamp_ms: int | None = None,
        headers: HeaderList | None = None,
        compression: Compression | None = None,
    ) -> Delivery:
        """Add a record to its lane, waiting while the buffer is full. A failed lane raises its error."""
        if timestamp_ms is not None:
            timestamp_ms = operator.index(timestamp_ms)  # TypeError for a float, before it spoils a batch
        lane = self._lane(topic, partition)
        if self.is_full:
            await self.room()
        size = record_size(key, value)
        timestamp = self._clock_ms() if timestamp_ms is None else timestamp_ms
        if headers:
            size += headers_size(headers)
            delivery = lane.add((timestamp, key, value, headers), size, compression)
        else:
            delivery = lane.add((timestamp, key, value), size, compression)
        self._buffered += size
        if delivery.begins_batch:
            self._refresh_if_old(topic)
            if self.must_yield(topic, partition):
                await asyncio.sleep(0)
        return delivery

    async def room(self) -> None:
        """Wait until the buffer has room. Lingering batches leave at once."""
        while self.is_full:
            if self._room.is_set():
                self._room.clear()
                self.hurry()
            await self._room.wait()

    def append(self, topic: str, partition: int | None, record: NewRecord, size: int) -> PendingBatch | None:
        """Add a record only if that needs nothing of the event loop, and return the batch that it ends.

        The `partition` None is the rotating partition.
        """
        lane = self._lanes.get((topic, self.rotation.get(topic, 0) if partition is None else partition))
        if self._buffered > self._options.buffer_size:
            return None
        if lane is None or not (queue := lane.queue).waiting:
            return self._begin_batch(topic, partition, record, size)
        # No call lies between the checks and the change, so a signal handler cannot seal the batch meanwhile.
        batch = queue.waiting[-1]
        if batch.size + size > queue.batch_size or batch.size > _FEW_RECORDS_BYTES:
            return None
        batch.size += size
        self._buffered += size
        batch.records.append(record)
        return batch

    def _begin_batch(
        self, topic: str, partition: int | None, record: NewRecord, size: int
    ) -> PendingBatch | None:
        """While the linger timer runs, a lane's first batch needs no timer, and so no event loop."""
        dispatcher = self._dispatcher
        known = self._cluster.topics.get(topic)
        if dispatcher.linger_timer is None or known is None or topic not in self.rotation:
            return None
        if partition is None:
            partition = self.rotate(topic, len(known.partitions))
        elif partition >= len(known.partitions):
            return None
        lane = self._lane(topic, partition)
        batch = PendingBatch(dispatcher.loop)
        batch.records.append(record)
        batch.size += size
        queue = lane.queue
        # As in `append`, no call lies between the checks and the change.
        if dispatcher.linger_timer is None or queue.waiting or lane.failure or batch.size > queue.batch_size:
            return None
        dispatcher.lingering[lane] = None
        dispatcher.active[lane] = None
        self._buffered += size
        queue.waiting.append(batch)
        return batch

    def extend(
        self,
        topic: str,
        partition: int,
        records: Sequence[NewRecord],
        sizes: Sequence[int],
        *,
        lingers: bool = True,
    ) -> list[tuple[PendingBatch, range]]:
        """Add records without waiting for `room`. Returns their batches, and their indexes in each batch.

        Without `lingers`, the caller must call `hurry` or `linger` next. A hurried record then leaves no
        timer behind, which would wake the event loop for nothing.
        """
        lane = self._lane(topic, partition)
        totals = [0, *accumulate(sizes)]
        places = []
        start = 0
        while start < len(records):
            batch = lane.batch_for(sizes[start], lingers=lingers)
            first = len(batch.records)
            fitting = bisect_right(totals, totals[start] + lane.queue.room) - 1
            stop = min(max(fitting, start + 1), start + MAX_RECORDS - first)
            batch.records += records[start:stop]
            batch.size += totals[stop] - totals[start]
            places.append((batch, range(first, len(batch.records))))
            start = stop
        self._buffered += totals[-1]
        self._refresh_if_old(topic)
        return places

    def continue_sequence(self, topic: str, partition: int, identity: Producer, sequence: int) -> None:
        """Give a partition's first record this sequence number, in place of another process's record."""
        self._lane(topic, partition).queue.identify(identity, sequence)

    def _lane(self, topic: str, partition: int) -> Lane:
        lane = self._lanes.get((topic, partition))
        if lane is None:
            if self._closed:
                raise closed()
            context = replace(self._dispatcher.context, released=partial(self._released, topic=topic))
            lane = Lane(context, topic, partition, self._dispatcher)
            self._lanes[topic, partition] = lane
        return lane

    def hurry(self, *partitions: tuple[str, int]) -> None:
        """Send the waiting batches of these partitions, or of all partitions, without lingering."""
        for lane in map(self._lanes.__getitem__, partitions) if partitions else self._dispatcher.active:
            lane.hurry()

    def linger(self, topic: str, partition: int) -> None:
        """Send the waiting batch of a partition when the linger time ends."""
        self._lanes[topic, partition].linger()

    def batches(self) -> list[PendingBatch]:
        """All batches that are waiting or in flight."""
        return [batch for lane in self._dispatcher.active for batch in lane.queue]

    def _refresh_if_old(self, topic: str) -> None:
        age = asyncio.get_running_loop().time() - self._cluster.refreshed_at
        is_old = age > self._options.metadata_max_age and topic in self._cluster.topics
        if is_old and (self._refreshing is None or self._refreshing.done()):
            self._refreshing = asyncio.create_task(refresh_if_possible(self._cluster, topic))

    async def partition_for(self, topic: str, key: bytes | None, size: int | None = None) -> int:
        """Choose a partition by key, as Kafka's clients do. Without a key, rotate batch by batch.

        With the `size` of the record, the rotation continues as soon as the record would begin a batch.
        """
        known = self._cluster.topics.get(topic)
        count = len(known.partitions) if known is not None else await self._cluster.partition_count(topic)
        if key is not None:
            return partition_for_key(key, count)
        current = self.rotation.get(topic, 0) % count
        self.rotation[topic] = current
        lane = self._lanes.get((topic, current))
        stays = lane is None or (lane.is_filling if size is None else size <= lane.queue.room)
        if stays and (count == 1 or self._cluster.known_leader(topic, current) is not None):
            return current
        return self.rotate(topic, count)

    def rotate(self, topic: str, count: int) -> int:
        """Move the rotation to the next of `count` partitions that has a leader, and return the partition."""
        current = self.rotation.get(topic, 0)
        for _ in range(count):
            current = (current + 1) % count
            if self._cluster.known_leader(topic, current) is not None:
                break
        self.rotation[topic] = current
        return current

    async def flush(self) -> None:
        """Wait until every record is stored or has failed; raises the error of the first failed lane."""
        lanes = list(self._dispatcher.active)
        self.hurry()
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
        lanes = self._lanes
        self._lanes = {}
        try:
            for lane in lanes.values():
                await lane.abandon(error, max(0.0, deadline - asyncio.get_running_loop().time()))
        finally:
            for lane in lanes.values():
                lane.stop(error)
                self._dispatcher.active.pop(lane, None)
            if not self._lanes:  # a sender may have come meanwhile
                await asyncio.gather(*self._dispatcher.reset(), return_exceptions=True)

    def waiting_partitions(self) -> list[tuple[str, int]]:
        """The topics and partitions that have records waiting or in flight."""
        return [(lane.topic, lane.partition) for lane in self._dispatcher.active if not lane.is_empty]

    def fail(self, topic: str, partition: int, error: KafkaError) -> None:
        """Fail all records of one partition. The partition takes later records."""
        self._lanes[topic, partition].restart(error)

    async def close(self) -> None:
        """Stop at once; pending deliveries fail."""
        self._closed = True
        for lane in self._lanes.values():
            lane.stop(closed())
        tasks = self._dispatcher.reset()
        if self._refreshing is not None:
            tasks.append(self._refreshing)
            self._refreshing.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def _released(self, batch: PendingBatch, topic: str = "") -> None:
        """Free the buffer space of a batch that has left its lane."""
        self._buffered -= batch.size - BATCH_OVERHEAD
        self._room.set()
        if batch.error is None or self._on_lost is None:
            return
        if lost := len(batch.records) - sum(map(len, batch.awaited)):
            self._on_lost(batch.error, lost, topic)
