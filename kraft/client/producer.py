"""The idempotent producer: `acks=all`, every record stored once, in order within its partition."""

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from types import TracebackType
from typing import Self

from kafkawire.apis import ApiKey
from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.transactions.init_producer_id import InitProducerIdRequest
from kraft.client.cluster import Backoff, ClusterClient
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.producing.batches import Delivery, Producer
from kraft.client.producing.lanes import Acknowledged, ProducerOptions
from kraft.client.producing.outbox import ClockMs, HeaderList, Outbox, ignore, wall_clock_ms
from kraft.system.shielding import shielded

_log = logging.getLogger(__name__)


class IdempotentProducer:
    """Sends records; an async context manager that flushes on exit.

    A record fails after a fatal error code or after `delivery_timeout`. Records queued behind it in its
    partition fail too. The partition takes records again once `send` or `flush` has raised the error.

    After an exception or a cancellation, the exit waits up to the cluster's `request_timeout`, and logs a
    warning if records were not acknowledged.
    """

    def __init__(
        self,
        cluster: ClusterClient,
        options: ProducerOptions | None = None,
        *,
        on_acknowledged: Callable[[Acknowledged], None] | None = None,
        clock_ms: ClockMs = wall_clock_ms,
    ) -> None:
        self.cluster = cluster
        self.options = options or ProducerOptions()
        self.outbox = Outbox(
            cluster, self.options, self.identity, on_acknowledged or ignore, self._failed, clock_ms
        )
        self.outbox.know_identity(self._known_identity)
        self._identity: asyncio.Task[Producer] | None = None
        self._issued: Producer | None = None
        self._issued_after = 0
        """The cluster's `replacements` when the producer got its id."""
        self._last_failure: KafkaError | None = None
        self._flushed_failure: KafkaError | None = None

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
            await self.close(wait=not isinstance(error, GeneratorExit))

    async def close(self, *, wait: bool) -> None:
        """Stop, and log unacknowledged records. With `wait`, first flush for up to `request_timeout`."""
        try:
            if wait and not self.outbox.is_empty:
                with suppress(KafkaError, TimeoutError):
                    async with asyncio.timeout(self.cluster.options.request_timeout):
                        await self.outbox.flush()
        finally:
            if self._last_failure is not self._flushed_failure:
                _log.warning("closing the producer after records have failed: %s", self._last_failure)
            if pending := self.outbox.pending_records:
                _log.warning("closing the producer with unacknowledged records: %d", pending)
            await self.outbox.close()
            if self._identity is not None:
                self._identity.cancel()
                await asyncio.gather(self._identity, return_exceptions=True)

    def _failed(self, error: KafkaError) -> None:
        self._last_failure = error

    async def send(
        self,
        topic: str,
        value: bytes | None,
        *,
        key: bytes | None = None,
        partition: int | None = None,
        timestamp_ms: int | None = None,
        headers: HeaderList | None = None,
        compression: Compression | None = None,
    ) -> Delivery:
        """Queue a record, waiting while the buffer is full.

        Without `partition`, the key selects the partition as in Kafka's clients. Records without a key rotate
        batch by batch. Raises KafkaError, once, if an earlier record of the partition has failed.
        `compression` replaces the producer's codec for this record.
        """
        if partition is None:
            partition = await self.outbox.partition_for(topic, key)
        return await self.outbox.add(topic, partition, key, value, timestamp_ms, headers, compression)

    async def flush(self) -> None:
        """Wait for all queued records; raises KafkaError if any record has failed since the last flush."""
        known = self._flushed_failure
        try:
            await self.outbox.flush()
        except KafkaError:
            self._flushed_failure = self._last_failure
            raise
        self._flushed_failure = self._last_failure
        if self._last_failure is not None and self._last_failure is not known:
            raise self._last_failure

    def _known_identity(self) -> Producer | None:
        return self._issued if self._issued_after == self.cluster.replacements else None

    async def identity(self) -> Producer:
        """The producer id and epoch, once for each cluster; raises KafkaError after `delivery_timeout`."""
        asked = self._identity
        is_outdated = self._issued_after != self.cluster.replacements
        if asked is None or (asked.done() and (asked.cancelled() or asked.exception() or is_outdated)):
            asked = asyncio.create_task(self._init_producer_id())
            self._identity = asked
        if asked.done():
            return asked.result()
        limit = self.options.delivery_timeout
        try:
            async with asyncio.timeout(limit):
                return await shielded(asked)
        except TimeoutError:
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, f"no producer id within {limit} s") from None

    async def _init_producer_id(self) -> Producer:
        backoff = Backoff(self.cluster.options.retry)
        while True:
            request = InitProducerIdRequest(
                transactional_id=None, transaction_timeout_ms=60_000, producer_id=-1, producer_epoch=-1
            )
            try:
                response = await self.cluster.call_any(ApiKey.INIT_PRODUCER_ID, request, timeout=3.0)
            except CONNECTION_FAILURES as failure:
                self.cluster.events.retry(ApiKey.INIT_PRODUCER_ID, "the producer", failure, backoff)
                await backoff.pause()
                continue
            code = ErrorCode.of(response.error_code)
            if code is ErrorCode.NONE:
                self._issued_after = self.cluster.replacements
                self._issued = Producer(response.producer_id, response.producer_epoch)
                return self._issued
            if not code.retriable:
                raise KafkaError(code, "no producer id")
            self.cluster.events.retry(ApiKey.INIT_PRODUCER_ID, "the producer", code, backoff)
            await backoff.pause()
