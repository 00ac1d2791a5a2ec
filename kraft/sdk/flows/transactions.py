"""`Client.transaction`: records of several topics that become visible together, or never."""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, nullcontext
from datetime import datetime

from kafkawire.errors import ErrorCode
from kraft.client.errors import AbortableTransactionError, FatalTransactionError, OutcomeUnknownError
from kraft.client.transactions import Dead
from kraft.sdk.errors import (
    CLOSED,
    ClientClosedError,
    ProducerFencedError,
    TransactionAbortedError,
    UsageError,
    explained,
)
from kraft.sdk.flows.delays import DelayedSending
from kraft.sdk.flows.durations import Duration
from kraft.sdk.flows.writer import TransactionWriter, explain_failure, is_transient, unique_id
from kraft.sdk.outgoing import EncodedRecord, HeadersLike
from kraft.sdk.queues.priority_sending import PrioritySending
from kraft.sdk.reading.own_transactions import owned_by_caller
from kraft.sdk.runtime import ClientRuntime
from kraft.sdk.typed_topic import TypedTopic

MAX_OPEN = 16
"""Open transactions of one client. Each has its own transactional id and connection."""

_TIMEOUT_MS = 60_000
_FENCED = (ErrorCode.PRODUCER_FENCED, ErrorCode.INVALID_PRODUCER_EPOCH)
_FENCED_ADVICE = (
    "The transaction is aborted: another client has taken over the transactional_id, or "
    "transaction_timeout_ms has passed. Stop, or connect again to take the id back."
)


class AsyncTransaction(ABC):
    """An open transaction, from `Client.transaction`."""

    def __init__(self, runtime: ClientRuntime) -> None:
        self._runtime = runtime
        self._has_ended = False

    async def send[K, V](
        self,
        topic: TypedTopic[K, V],
        value: V,
        *,
        key: K | None = None,
        headers: HeadersLike | None = None,
        partition: int | None = None,
        timestamp: datetime | int | None = None,
        after: Duration | datetime | None = None,
        priority: int = 0,
    ) -> None:
        """Add a record to the transaction, without waiting for a broker. Keywords are as in `Topic.send`."""
        if not isinstance(topic, TypedTopic) or topic.runtime is not self._runtime:
            raise UsageError(f"{topic!r} is not a topic of this client. Pass the result of k.topic(name).")
        record = await topic.encode(value, key=key, headers=headers, partition=partition, timestamp=timestamp)
        await self._runtime.lookup.partition_count(topic.name, partition, create=True)
        if priority != 0:
            record = await self._runtime.part(PrioritySending).divert(record, priority)
        if after is not None:
            record = await self._runtime.part(DelayedSending).divert(record, after)
        if self._has_ended:
            raise UsageError("The transaction has ended. Await each send inside the transaction's block.")
        if self._runtime.telemetry is not None:
            record = self._runtime.telemetry.created(record)
        await self._add(record)

    @abstractmethod
    async def _add(self, record: EncodedRecord) -> None: ...


class _PooledWriter(TransactionWriter):
    """A writer of `Client.transaction`. A writer with the application's id stays fenced."""

    _is_fenced = False

    @contextmanager
    def explained(self) -> Iterator[None]:
        """Turn the failures inside the block into the SDK's exceptions."""
        if self.is_closed:
            raise ClientClosedError(CLOSED)
        if self._is_fenced:
            raise ProducerFencedError(_FENCED_ADVICE)
        try:
            yield
        except OutcomeUnknownError as error:
            advice = "The transaction is committed entirely or not at all. Repeating it may duplicate it."
            raise OutcomeUnknownError(error.code, f"{error.message}. {advice}") from None
        except (AbortableTransactionError, FatalTransactionError) as error:
            if error.code in _FENCED and "transactional_id" in self._runtime.settings:
                self._is_fenced = True
                raise ProducerFencedError(_FENCED_ADVICE) from error
            if is_transient(error):
                advice = "Repeat the transaction, within transaction_timeout_ms."
                raise TransactionAbortedError(f"The transaction is aborted: {error}. {advice}") from error
            raise explain_failure(error, "The transaction is aborted. ") from None


class _DirectTransaction(AsyncTransaction):
    """Sends each record at once, so the transaction may be larger than memory."""

    def __init__(self, runtime: ClientRuntime, writer: _PooledWriter) -> None:
        super().__init__(runtime)
        self._writer = writer
        self._in_order = asyncio.Lock()
        self.topics: set[str] = set()

    async def _add(self, record: EncodedRecord) -> None:
        async with self._in_order:
            self.topics.add(record.topic)
            with self._writer.explained(), self._writer.side_topics.restoring(self.topics):
                await self._writer.send(record)

    async def end(self) -> None:
        """Refuse further records, and wait for running sends: they must not reach the next transaction."""
        self._has_ended = True
        await self._in_order.acquire()


class TransactionPool:
    """The writers of one client. With a `transactional_id` there is one writer."""

    def __init__(self, runtime: ClientRuntime) -> None:
        self._runtime = runtime
        self._id = runtime.settings.get("transactional_id")
        self._permits = asyncio.Semaphore(MAX_OPEN if self._id is None else 1)
        self._idle: list[_PooledWriter] = []

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[Transaction]:
        """Open a transaction; commit at the end of the block, or abort after an exception."""
        async with self._writer() as writer:
            with writer.explained():
                state = writer.producer.state
                if self._id is None or not (isinstance(state, Dead) and state.error.code in _FENCED):
                    if self._id is not None and not writer.is_ready:
                        with explained():
                            await writer.producer.check_not_fenced()
                    await writer.prepare()
                writer.producer.begin()
            transaction = _DirectTransaction(self._runtime, writer)
            try:
                try:
                    with owned_by_caller(writer.producer):
                        yield transaction
                finally:
                    await transaction.end()
                telemetry = self._runtime.telemetry
                measured = nullcontext() if telemetry is None else telemetry.committing()
                with measured, writer.explained(), writer.side_topics.restoring(transaction.topics):
                    await writer.producer.commit()
            finally:
                if not writer.is_closed:
                    await writer.abort()

    @asynccontextmanager
    async def _writer(self) -> AsyncIterator[_PooledWriter]:
        runtime = self._runtime
        runtime.check()
        try:
            async with asyncio.timeout(runtime.settings.get("max_block_ms", 60_000) / 1000):
                await self._permits.acquire()
        except TimeoutError:
            raise UsageError(
                f"No transaction ended within max_block_ms. A client can have {MAX_OPEN} open transactions, "
                "or one with a transactional_id. End a transaction first."
            ) from None
        writer = self._idle.pop() if self._idle else self._new_writer()
        try:
            runtime.check()
            yield writer
        finally:
            self._idle.append(writer)
            self._permits.release()

    def _new_writer(self) -> _PooledWriter:
        name = self._id or unique_id(self._runtime.cluster.options.client_id)
        writer = _PooledWriter(self._runtime, name, _TIMEOUT_MS)
        self._runtime.on_close(writer.close)
        return writer


Transaction = AsyncTransaction
