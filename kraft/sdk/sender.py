"""Sends encoded records through the client's one idempotent producer.

Each failure is raised once. `send` and `send_many` raise the failures of their own records. The failure of a
record that nobody awaits goes to its `on_failure`, or else is raised by its topic's next `send_soon`, or by
`flush` or `close`. Such a failure also stops the commits of the reader that has led to the record: see
`outputs`.

When another cluster replaces the client's cluster, the buffered records go to the new cluster, as if they
were sent anew. Records that do not fit there fail with INCONSISTENT_CLUSTER_ID: those for a partition that
the new topic lacks, and those of a topic whose serializers have written a schema id of the former cluster.
"""

import asyncio
import logging
import time
from collections import deque
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from itertools import repeat

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.kernels.murmur import divide_by_key, partition_for_key
from kafkawire.priorities import served_topic
from kafkawire.records import NewRecord
from kraft.client.cluster import ClusterClient
from kraft.client.errors import OutcomeUnknownError, replaced
from kraft.client.producer import IdempotentProducer
from kraft.client.producing.batches import RECORD_OVERHEAD, Delivery, PendingBatch, headers_size, record_size
from kraft.client.producing.outbox import HeaderList, wall_clock_ms
from kraft.sdk.errors import CLOSED, BufferFullError, ClientClosedError, RecordTooLargeError, explain
from kraft.sdk.failure_callbacks import FailureCallback, FailureCallbacks, check_callback
from kraft.sdk.flows.durations import Duration, seconds
from kraft.sdk.outgoing import EncodedChunk, EncodedRecord, RecordMetadata
from kraft.sdk.outputs import ADOPTED
from kraft.sdk.settings import ClientSettings
from kraft.sdk.settings.options import producer_options
from kraft.sdk.topic_lookup import TopicLookup

_log = logging.getLogger(__name__)

_STICKY_BYTES = 16 * 1024
"""Minimum bytes of a chunk without keys that go to one partition: Java's default `batch.size`."""

_TURN_MS = 4
"""Milliseconds for which a loop of `send_soon` may keep the event loop to itself."""

Pending = deque[tuple[PendingBatch, range]]
"""The batches that hold one caller's records, with the indexes of those records."""


async def _drop_settled(pending: Pending) -> None:
    """Free settled batches, and raise a failure among them.

    A stuck partition must not keep the batches of other partitions in memory. Each call therefore skips
    a share of the unsettled batches.
    """
    for _ in range(len(pending) // 16 + 2):
        while pending and pending[0][0].acknowledged.done():
            batch, indexes = pending.popleft()
            if error := await batch.settled(indexes):
                raise explain(error)
        pending.rotate(-1)


class RecordSender:
    """The producer of one client, which independent tasks share."""

    def __init__(self, cluster: ClusterClient, lookup: TopicLookup, settings: ClientSettings) -> None:
        options = producer_options(settings)
        self._cluster = cluster
        self._lookup = lookup
        self._max_size = min(settings.get("max_request_size", options.buffer_size), options.buffer_size)
        self._max_block = settings["max_block_ms"] / 1000 if "max_block_ms" in settings else None
        options = replace(options, batch_size=min(options.batch_size, self._max_size))
        self._producer = IdempotentProducer(cluster, options)
        self._outbox = self._producer.outbox
        self._outbox.isolate_topics(self._report_lost)
        self._lost: dict[str, tuple[KafkaError, int]] = {}
        """The first error and the number of failed records of each topic, until a call raises the error."""
        self._callbacks = FailureCallbacks()
        self._close_timeout = settings["close_timeout_ms"] / 1000 if "close_timeout_ms" in settings else None
        self._turn_ends_ms = 0
        self._closed = False
        self._moving: asyncio.Task[None] | None = None
        self._outdated_at: dict[str, int] = {}
        """For each addressed topic, the cluster's `replacements` when its schema ids last became invalid."""

    def enter_new_cluster(self, topics_with_schema_ids: Collection[str]) -> None:
        """Fail the buffered records that the cluster which has replaced the former cluster cannot take."""
        outdated = {served_topic(topic) for topic in topics_with_schema_ids}
        self._outdated_at |= dict.fromkeys(outdated, self._cluster.replacements)
        for topic, partition in self._outbox.waiting_partitions():
            if served_topic(topic) in outdated:
                self._outbox.fail(topic, partition, replaced(f"{topic}-{partition}"))
        if self._moving is None or self._moving.done():
            self._moving = asyncio.create_task(self._find_waiting_partitions())

    async def _find_waiting_partitions(self) -> None:
        """Look up or create the topics of the buffered records, as their first record would."""
        for topic, partition in self._outbox.waiting_partitions():
            try:
                count = await self._lookup.restore(topic)
            except KafkaError:
                continue  # the records wait for their topic, up to the delivery timeout
            if partition >= count:
                self._outbox.fail(topic, partition, replaced(f"{topic}-{partition}"))

    async def send(self, record: EncodedRecord) -> RecordMetadata:
        """Send a record without lingering, and wait for its acknowledgement."""
        partition, batch, indexes = await self._queue(record)
        batch.awaited.append(indexes)
        self._outbox.hurry((record.topic, partition))
        try:
            return RecordMetadata(record.topic, partition, await Delivery(batch, indexes.start))
        except KafkaError as error:
            raise explain(error) from error.__cause__

    async def send_soon(self, record: EncodedRecord, on_failure: FailureCallback | None = None) -> None:
        """Queue a record that nobody awaits. Yields to the loop if a batch is due, and after `_TURN_MS`."""
        check_callback(on_failure)
        self._raise_lost([record.topic], "This record was not queued, because ")
        partition, batch, indexes = await self._queue(record)
        if indexes.start == 0:
            self._outbox.linger(record.topic, partition)
        if on_failure is not None:
            self._callbacks.add(batch, indexes, on_failure)
        else:
            for outputs in ADOPTED.get():
                outputs.add(batch, indexes.start, self._outbox.hurry)
        if (
            indexes.start == 0 and self._outbox.must_yield(record.topic, partition)
        ) or wall_clock_ms() > self._turn_ends_ms:
            await asyncio.sleep(0)
            self._turn_ends_ms = wall_clock_ms() + _TURN_MS

    def append(
        self,
        topic: str,
        value: bytes | None,
        key: bytes | None,
        headers: HeaderList | None,
        partition: int | None,
        timestamp: int | None,
    ) -> bool:
        """The shortcut of `send_soon`: add an EncodedRecord's fields to a waiting batch, or return False."""
        now = time.time_ns() // 1_000_000
        if now > self._turn_ends_ms or self._lost or self._closed or value is None:
            return False
        size = RECORD_OVERHEAD + len(value)
        if key is not None:
            size += len(key)
            if partition is None:
                if (known := self._cluster.topics.get(topic)) is None:
                    return False
                partition = partition_for_key(key, len(known.partitions))
        record = (now if timestamp is None else timestamp, key, value)
        if headers:
            batch = self._outbox.append(topic, partition, (*record, headers), size + headers_size(headers))
        else:
            batch = self._outbox.append(topic, partition, record, size)
        if batch is None:
            return False
        for outputs in ADOPTED.get():
            outputs.add(batch, len(batch.records) - 1, self._outbox.hurry)
        return True

    async def _queue(self, record: EncodedRecord) -> tuple[int, PendingBatch, range]:
        """Add a record to a batch, which waits until the caller lets it hurry or linger."""
        topic, value, key, headers, partition, timestamp = record
        size = record_size(key, value) + (headers_size(headers) if headers else 0)
        await self._admit(topic, partition, size)
        if partition is None:
            partition = await self._outbox.partition_for(topic, key, size)
        fields = (wall_clock_ms() if timestamp is None else timestamp, key, value)
        new: NewRecord = (*fields, headers) if headers else fields
        (queued,) = self._outbox.extend(topic, partition, [new], [size], lingers=False)
        return partition, *queued

    async def _admit(self, topic: str, partition: int | None, size: int) -> int:
        """Wait until a record of `size` bytes may be queued, and return the number of partitions."""
        if size > self._max_size:
            raise RecordTooLargeError(
                f"A record of {size} bytes for topic {topic!r} exceeds the client's limit of "
                f"{self._max_size}. Send a smaller record, or raise max_request_size and buffer_memory."
            )
        encoded_at = self._cluster.replacements
        count = await self._lookup.partition_count(topic, partition, create=True)
        while self._outbox.is_full:
            try:
                async with asyncio.timeout(self._max_block):
                    await self._outbox.room()
            except TimeoutError:
                raise BufferFullError(
                    f"The send buffer stayed full for {self._max_block} s. "
                    "Check the brokers, or raise max_block_ms or buffer_memory."
                ) from None
            count = await self._lookup.partition_count(topic, partition, create=True)
        if self._closed:
            raise ClientClosedError(CLOSED)
        is_replaced = self._cluster.replacements != encoded_at
        if is_replaced and self._outdated_at.get(served_topic(topic), 0) > encoded_at:
            raise explain(replaced(topic))
        if topic not in self._outbox.rotation:  # short-lived clients must not all start at partition 0
            self._outbox.rotation[topic] = wall_clock_ms() % count
        return count

    async def queue_chunk(self, chunk: EncodedChunk, pending: Pending) -> None:
        """Queue many records, and add their batches to `pending`. Raises a failure among earlier batches."""
        await _drop_settled(pending)
        pending += await self._queue_all(chunk)
        await asyncio.sleep(0)

    async def _queue_all(self, chunk: EncodedChunk) -> list[tuple[PendingBatch, range]]:
        topic, values, keys, headers, partition = chunk
        overhead = RECORD_OVERHEAD + headers_size(headers or ())
        sizes = [overhead + len(value or b"") for value in values]
        if keys is not None:
            sizes = [size + len(key or b"") for size, key in zip(sizes, keys, strict=True)]
        count = await self._admit(topic, partition, max(sizes))
        columns = (repeat(wall_clock_ms()), keys or repeat(None), values)
        records: list[NewRecord] = list(
            zip(*columns, repeat(headers)) if headers else zip(*columns, strict=False)
        )
        places = []
        for share in self._shares(chunk, count, records, sizes):
            for batch, indexes in self._outbox.extend(topic, *share):
                batch.awaited.append(indexes)
                places.append((batch, indexes))
        return places

    def _shares(
        self, chunk: EncodedChunk, count: int, records: list[NewRecord], sizes: list[int]
    ) -> Iterator[tuple[int, Sequence[NewRecord], Sequence[int]]]:
        """Divide a chunk's records and their sizes among `count` partitions."""
        if chunk.partition is not None or count == 1:
            yield chunk.partition or 0, records, sizes
        elif chunk.keys is None:
            step = len(records) // min(count, sum(sizes) // _STICKY_BYTES + 1) + 1
            for start in range(0, len(records), step):
                run = slice(start, start + step)
                yield self._outbox.rotate(chunk.topic, count), records[run], sizes[run]
        else:
            keyless = self._outbox.rotate(chunk.topic, count)
            for partition, share in divide_by_key(records, sizes, count, keyless).items():
                yield partition, *share

    async def acknowledged(self, pending: Pending) -> None:
        """Wait for all records in `pending`, and raise the first failure."""
        self._outbox.hurry()
        for error in [await batch.settled(indexes) for batch, indexes in pending]:
            if error is not None:
                raise explain(error)

    @property
    def pending_records(self) -> int:
        """The number of records that are waiting or in flight."""
        return self._outbox.pending_records

    async def flush(self, timeout: Duration | None = None) -> None:
        """Wait for the records that are queued at this moment. Later records do not prolong the wait."""
        limit = None if timeout is None else seconds("timeout", timeout)
        self._outbox.hurry()
        try:
            async with asyncio.timeout(limit):
                for batch in self._outbox.batches():
                    await batch.settled(range(len(batch.records)))
        except TimeoutError:
            raise OutcomeUnknownError(
                ErrorCode.REQUEST_TIMED_OUT,
                f"{self._outbox.pending_records} of the queued records got no acknowledgement within "
                f"{limit:g} s, and may or may not be stored. Check the brokers.",
            ) from None
        self._callbacks.run_due()
        self._raise_lost(list(self._lost))

    def _report_lost(self, error: KafkaError, count: int, topic: str) -> None:
        """Remember the failure of `count` records that nobody awaits."""
        first, earlier = self._lost.get(topic, (error, 0))
        self._lost[topic] = first, earlier + count

    def _raise_lost(self, topics: Sequence[str], preface: str = "") -> None:
        """Raise the first failure that `_report_lost` got for these topics, and forget their failures."""
        if lost := [self._lost.pop(topic) for topic in topics if topic in self._lost]:
            count = sum(count for _, count in lost)
            raise explain(lost[0][0], f"{preface}{count} of the earlier records of send_soon failed. ")

    async def close(self, *, failing: bool) -> None:
        """Flush for up to `close_timeout_ms`, and stop.

        With `failing`, wait no longer than the request timeout, and only log failures.
        """
        self._closed = True
        try:
            if not failing:
                await self.flush(self._close_timeout)
        except asyncio.CancelledError:
            failing = True
            raise
        finally:
            await self._stop(wait=failing)

    async def _stop(self, *, wait: bool) -> None:
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(self._close_timeout if wait else None):
                    await self._producer.close(wait=wait)
        finally:
            if self._moving is not None:
                self._moving.cancel()
            self._callbacks.run_due()
            try:
                self._raise_lost(list(self._lost))
            except KafkaError as error:
                _log.warning("%s", error)
