"""Sends encoded records through the client's one idempotent producer."""

from __future__ import annotations

from typing import NamedTuple

from kraft.client.cluster import Cluster
from kraft.client.producing.lanes import ProducerOptions
from kraft.client.producing.outbox import ClockMs, Headers
from kraft.client.producing.producer import IdempotentProducer
from kraft.sdk.errors import explained


class EncodedRecord(NamedTuple):
    """A checked and serialized record. None leaves partition and timestamp to the producer."""

    topic: str
    value: bytes | None
    key: bytes | None = None
    headers: Headers | None = None
    partition: int | None = None
    timestamp_ms: int | None = None


class RecordMetadata(NamedTuple):
    """The place of an acknowledged record. `offset` is -1 if the broker has forgotten it after a retry."""

    topic: str
    partition: int
    offset: int


class RecordSender:
    """Sends records, and raises the SDK's exceptions."""

    def __init__(self, cluster: Cluster, options: ProducerOptions, clock_ms: ClockMs) -> None:
        self._cluster = cluster
        self._producer = IdempotentProducer(cluster, options, clock_ms=clock_ms)

    async def partition_count(self, topic: str) -> int:
        """The number of a topic's partitions."""
        with explained():
            return await self._cluster.partition_count(topic, 2.0)

    async def send(self, record: EncodedRecord) -> RecordMetadata:
        """Send a record, and wait for its acknowledgement."""
        topic, value, key, headers, partition, timestamp_ms = record
        await self.partition_count(topic)
        outbox = self._producer._outbox
        with explained():
            if partition is None:
                partition = await outbox.partition_for(topic, key)
            delivery = await outbox.add(topic, partition, key, value, timestamp_ms, headers)
            return RecordMetadata(topic, partition, await delivery)

    async def send_soon(self, record: EncodedRecord) -> None:
        """Queue a record, waiting while the buffer is full."""
        topic, value, key, headers, partition, timestamp_ms = record
        await self.partition_count(topic)
        with explained():
            await self._producer.send(
                topic, value, key=key, partition=partition, timestamp_ms=timestamp_ms, headers=headers
            )

    async def flush(self) -> None:
        """Wait for all queued records."""
        with explained():
            await self._producer.flush()

    async def close(self, *, failing: bool) -> None:
        """Flush and stop."""
        with explained():
            await self._producer.__aexit__(None, Exception() if failing else None, None)
