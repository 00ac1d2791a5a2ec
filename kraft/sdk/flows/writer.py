"""Writes encoded records in transactions, and classifies failures as transient or permanent."""

import asyncio
import uuid
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress

from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.consuming.membership import GroupMetadata
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.client.errors import AbortableTransactionError, FatalTransactionError, OutcomeUnknownError
from kraft.client.producing.batches import headers_size, record_size
from kraft.client.producing.lanes import Acknowledged
from kraft.client.transactions import Broken, Open, TransactionalProducer, TransactionOptions
from kraft.sdk.closing import cleanup_timeout, close_timeout
from kraft.sdk.errors import explain, explained
from kraft.sdk.flows.side_topics import SideTopics
from kraft.sdk.outgoing import EncodedRecord
from kraft.sdk.runtime import ClientRuntime
from kraft.sdk.settings.options import given_options, producer_options

BURST_TIMEOUT_MS = 10_000
"""The default timeout of transactions that never wait for the application, as in Kafka Streams."""

BURST_BYTES = 1024 * 1024
"""Bytes after which such a transaction takes no more records."""

_SLOW_BYTES_PER_MS = 10
"""The speed of the slowest network for which a timeout is extended."""

_LONGEST_TIMEOUT_MS = 900_000
"""The default of the brokers' `transaction.max.timeout.ms`."""

_TRANSIENT = frozenset(
    {
        ErrorCode.ILLEGAL_GENERATION,
        ErrorCode.UNKNOWN_MEMBER_ID,
        ErrorCode.REBALANCE_IN_PROGRESS,
        ErrorCode.STALE_MEMBER_EPOCH,
        ErrorCode.PRODUCER_FENCED,
        ErrorCode.INVALID_PRODUCER_EPOCH,
        ErrorCode.INVALID_PRODUCER_ID_MAPPING,
        ErrorCode.INVALID_TXN_STATE,
        ErrorCode.TRANSACTION_ABORTABLE,
        ErrorCode.UNKNOWN_PRODUCER_ID,
        ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
    }
)


def encoded_size(record: EncodedRecord) -> int:
    """Estimate a record's bytes."""
    return record_size(record.key, record.value) + (headers_size(record.headers) if record.headers else 0)


def is_transient(error: KafkaError) -> bool:
    """Whether a new transaction may succeed, as after an outage, a rebalance or a transaction's timeout."""
    return error.code.retriable or error.code in _TRANSIENT


def explain_failure(error: KafkaError, preface: str) -> KafkaError:
    """The SDK's exception for the permanent failure of a transaction."""
    if isinstance(error.__cause__, KafkaError) and isinstance(
        error, AbortableTransactionError | FatalTransactionError
    ):
        error = error.__cause__
    if isinstance(error, OutcomeUnknownError):  # the transaction decides the outcome of its records
        error = KafkaError(error.code, error.message)
    return explain(error, preface)


def unique_id(prefix: str) -> str:
    """Make a transactional id that no other producer has."""
    return f"{prefix}-{uuid.uuid4().hex}"


class TransactionWriter:
    """The producer of one transactional id. `timeout_ms` applies without `transaction_timeout_ms`.

    A writer that `copies` stored records compresses by default: a record may fit its topic only compressed.
    """

    def __init__(
        self,
        runtime: ClientRuntime,
        transactional_id: str,
        timeout_ms: int,
        *,
        copies: bool = False,
        on_acknowledged: Callable[[Acknowledged], None] | None = None,
    ) -> None:
        self._runtime = runtime
        self._on_acknowledged = on_acknowledged
        self._settings = runtime.settings.copy()
        if copies:
            self._settings.setdefault("compression_type", "gzip")
        self._id = transactional_id
        self._timeout_ms = timeout_ms
        self.extra_ms = 0
        """Time that `prepare` adds to `timeout_ms`, because a slow `write` has failed."""
        self.side_topics = runtime.part(SideTopics)
        self.producer = self._new_producer()
        self.is_closed = False

    @property
    def _options(self) -> TransactionOptions:
        extended = min(self._timeout_ms + self.extra_ms, _LONGEST_TIMEOUT_MS)
        return TransactionOptions(
            self._settings.get("transaction_timeout_ms", extended) / 1000,
            **given_options(self._settings, step_timeout="default_api_timeout_ms"),
        )

    def _new_producer(self) -> TransactionalProducer:
        options = producer_options(self._settings)
        return TransactionalProducer(
            self._runtime.cluster, self._id, options, self._options, on_acknowledged=self._on_acknowledged
        )

    @property
    def is_ready(self) -> bool:
        """Whether the writer has taken over its id, and its last transaction has ended."""
        return self.producer.is_ready

    async def prepare(self) -> None:
        """Take over the id unless the writer is ready. Afterwards the id's last transaction has ended."""
        if not self.is_ready or self.producer.transactions != self._options:
            await self.producer.close()
            self.producer = self._new_producer()
            try:
                with explained():
                    await self.producer.init()
            except KafkaError as error:
                if error.code is not ErrorCode.INVALID_TRANSACTION_TIMEOUT or not self.extra_ms:
                    raise
                self.extra_ms //= 2
                await self.prepare()

    async def send(self, record: EncodedRecord) -> None:
        """Add a record to the open transaction."""
        topic, value, key, headers, partition, timestamp_ms = record
        with explained():
            await self.producer.send(
                topic, value, key=key, partition=partition, timestamp_ms=timestamp_ms, headers=headers
            )
        if self._runtime.telemetry is not None:
            self._runtime.telemetry.count_sent(topic)

    async def write(
        self,
        records: Sequence[EncodedRecord],
        offsets: tuple[Mapping[TopicPartition, int], GroupMetadata] | None = None,
        check_offsets: Callable[[], Awaitable[None]] | None = None,
        metadata: Mapping[TopicPartition, str] | None = None,
    ) -> None:
        """Commit records and a group's offsets as one transaction. The writer must be ready."""
        now = asyncio.get_running_loop().time
        slow_from = now() + self._timeout_ms / 1000
        self.producer.begin()
        try:
            if offsets is not None:  # first, so that an expelled member writes no record
                await self.producer.send_offsets(*offsets, metadata)
            if check_offsets is not None:
                await check_offsets()
            for record in records:
                await self.send(record)
            await self.producer.commit()
        except KafkaError:
            if now() > slow_from:
                self.extra_ms = sum(map(encoded_size, records)) // _SLOW_BYTES_PER_MS
            await self.abort()
            raise
        if now() < slow_from:
            self.extra_ms = 0

    async def abort(self) -> None:
        """Try to abort an open transaction. Otherwise `prepare` or the coordinator's timeout aborts it."""
        if isinstance(self.producer.state, Open | Broken):
            limit = min(cleanup_timeout(self._settings), close_timeout(self._settings))
            with suppress(KafkaError, TimeoutError):
                async with asyncio.timeout(limit):
                    await self.producer.abort()

    async def close(self) -> None:
        """Abort an open transaction, and disconnect."""
        self.is_closed = True
        try:
            await self.abort()
        finally:
            await self.producer.close()
