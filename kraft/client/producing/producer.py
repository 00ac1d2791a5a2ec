"""The idempotent producer: `acks=all`, every record stored once, in order within its partition."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from types import TracebackType
from typing import Self

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.transactions.init_producer_id import InitProducerIdRequest
from kraft.client.cluster import Backoff, Cluster
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.producing.batches import Delivery, Producer
from kraft.client.producing.lanes import Acknowledged, ProducerOptions
from kraft.client.producing.outbox import ClockMs, Headers, Outbox, ignore, wall_clock_ms


class IdempotentProducer:
    """Sends records; an async context manager that flushes on exit.

    A record fails after a fatal error code or after `delivery_timeout`. All later records of its partition
    fail too, to preserve the order.
    """

    def __init__(
        self,
        cluster: Cluster,
        options: ProducerOptions | None = None,
        *,
        on_acknowledged: Callable[[Acknowledged], None] | None = None,
        clock_ms: ClockMs = wall_clock_ms,
    ) -> None:
        self.cluster = cluster
        self.options = options or ProducerOptions()
        self._outbox = Outbox(
            cluster, self.options, self.identity, on_acknowledged or ignore, ignore, clock_ms
        )
        self._identity: asyncio.Task[Producer] | None = None

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        try:
            if error is None:
                await self.flush()
        finally:
            await self._outbox.close()
            if self._identity is not None:
                self._identity.cancel()
                await asyncio.gather(self._identity, return_exceptions=True)

    async def send(
        self,
        topic: str,
        value: bytes | None,
        *,
        key: bytes | None = None,
        partition: int | None = None,
        timestamp_ms: int | None = None,
        headers: Headers | None = None,
    ) -> Delivery:
        """Queue a record, waiting while the buffer is full.

        Without `partition`, the key selects the partition as in Kafka's clients. Records without a key rotate
        batch by batch. Raises KafkaError if an earlier record of the partition has failed.
        """
        if partition is None:
            partition = await self._outbox.partition_for(topic, key)
        return await self._outbox.add(topic, partition, key, value, timestamp_ms, headers)

    async def flush(self) -> None:
        """Wait until all queued records are acknowledged; raises the KafkaError of the first failure."""
        await self._outbox.flush()

    async def identity(self) -> Producer:
        """The producer id and epoch, requested once; raises KafkaError after `delivery_timeout`."""
        if self._identity is None:
            self._identity = asyncio.create_task(self._init_producer_id())
        if self._identity.done():
            return self._identity.result()
        limit = self.options.delivery_timeout
        try:
            async with asyncio.timeout(limit):
                return await asyncio.shield(self._identity)
        except TimeoutError:
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, f"no producer id within {limit} s") from None

    async def _init_producer_id(self) -> Producer:
        backoff = Backoff()
        while True:
            request = InitProducerIdRequest(
                transactional_id=None, transaction_timeout_ms=60_000, producer_id=-1, producer_epoch=-1
            )
            try:
                response = await self.cluster.call_any(ApiKey.INIT_PRODUCER_ID, request, timeout=3.0)
            except CONNECTION_FAILURES:
                await backoff.pause()
                continue
            code = ErrorCode(response.error_code)
            if code is ErrorCode.NONE:
                return Producer(response.producer_id, response.producer_epoch)
            if not code.retriable:
                raise KafkaError(code, "no producer id")
            await backoff.pause()
