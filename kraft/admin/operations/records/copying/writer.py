"""Writes a copy's records together with their entries in the journal.

In a transaction, records and entry become visible together, so a resumed copy repeats nothing. Without
transactions, the entry follows its acknowledged records, so a resumed copy loses nothing.
The way back uses transactions for its entries alone; see `interrupted`.
"""

import asyncio
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from itertools import zip_longest
from typing import Final

import msgspec

from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.copy_journal import JOURNAL_TOPIC, CopyCheckpoint, OffsetRun
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.records.copying.interrupted import SendWindow
from kraft.admin.operations.records.copying.journal import TRANSACTION_SECONDS, add_to_runs
from kraft.admin.operations.records.known_topics import known_topic
from kraft.admin.operations.records.producing import close_quietly, writing_options
from kraft.admin.operations.records.scanning.merge import Match
from kraft.admin.operations.records.scanning.ranges import offsets_at
from kraft.admin.operations.records.scanning.scan import payload_size
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.offsets import LATEST
from kraft.client.producer import IdempotentProducer
from kraft.client.producing.batches import MAX_SEQUENCE, Delivery
from kraft.client.transactions import Broken, Open, Ready, TransactionalProducer, TransactionOptions

CHECKPOINT_RECORDS: Final = 10_000
"""Keeps an entry below 1 MB, even if each record is a run of its own."""
_CHECKPOINT_BYTES: Final = 16 * 1024 * 1024
_CHECKPOINT_SECONDS: Final = 1.0
_NO_TRANSACTIONS: Final = (ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED, ErrorCode.UNSUPPORTED_VERSION)


class CopyWriter:
    """The producer of the copy with the id `key`. Methods raise KafkaError. Use `contextlib.aclosing`."""

    def __init__(self, target: Target, topic: str, key: str) -> None:
        self._target = target
        self._topic = topic
        self._key = key
        self._producer: TransactionalProducer | IdempotentProducer = IdempotentProducer(
            target.cluster, writing_options(target)
        )
        self._pending: list[tuple[int, int, Delivery]] = []
        self._queued = 0
        self._size = 0
        self._now = asyncio.get_running_loop().time
        self._committed_at = self._now()

    async def use_transactions(self) -> ErrorCode | None:
        """Fence earlier runs, and end their transaction. Returns the code of a cluster that refuses."""
        target = self._target
        plain = self._producer
        limits = TransactionOptions(TRANSACTION_SECONDS, target.timeout)
        self._producer = TransactionalProducer(target.cluster, self._key, plain.options, limits)
        try:
            await self._producer.init()
        except KafkaError as error:
            if error.code not in _NO_TRANSACTIONS:
                reason = f"the destination does not start a transaction ({error.code.name})"
                advice = "Check its transaction.state.log settings, or pass --no-transactions."
                raise OperationError(FailureKind.UNAVAILABLE, reason, advice, error.code) from error
            await self._producer.close()
            self._producer = plain
            return error.code
        return None

    @property
    def is_due(self) -> bool:
        """Whether it is time for `commit`."""
        is_full = self._queued >= CHECKPOINT_RECORDS or self._size >= _CHECKPOINT_BYTES
        return is_full or self._now() >= self._committed_at + _CHECKPOINT_SECONDS

    async def send(self, matches: list[Match], codecs: Sequence[Compression] = ()) -> None:
        """Queue records with their partitions, timestamps and codecs."""
        self._queued += len(matches)
        self._size += payload_size(matches)
        await self._accept(matches, codecs)

    async def _accept(self, matches: list[Match], codecs: Sequence[Compression]) -> None:
        self._begin()
        await self._produce(self._producer, matches, codecs)

    async def _produce(
        self,
        producer: TransactionalProducer | IdempotentProducer,
        matches: list[Match],
        codecs: Sequence[Compression],
    ) -> None:
        for (partition, (offset, timestamp, key, value, headers)), codec in zip_longest(matches, codecs):
            delivery = await producer.send(
                self._topic,
                value,
                key=key,
                partition=partition,
                timestamp_ms=timestamp,
                headers=headers,
                compression=codec,
            )
            self._pending.append((partition, offset, delivery))

    async def commit(
        self,
        positions: dict[int, int],
        epochs: dict[int, int] | None = None,
        carried: dict[int, list[OffsetRun]] | None = None,
    ) -> int:
        """Store the queued records and the source's positions after them. Returns the number of records."""
        runs: dict[int, list[OffsetRun]] = {}
        for partition, offset, delivery in self._pending:
            add_to_runs(runs.setdefault(partition, []), offset, await delivery)
        await self.store(CopyCheckpoint(positions, runs, epochs or {}, carried=carried or {}))
        count = len(self._pending)
        self._pending = []
        self._queued = 0
        self._size = 0
        self._committed_at = self._now()
        return count

    async def store(self, entry: CopyCheckpoint) -> None:
        """Add an entry to the journal, and end the transaction."""
        self._begin()
        producer = self._producer
        await producer.send(JOURNAL_TOPIC, msgspec.json.encode(entry), key=self._key.encode(), partition=0)
        await (producer.commit() if isinstance(producer, TransactionalProducer) else producer.flush())

    async def aclose(self) -> None:
        """Disconnect. An open transaction is aborted, because it would hold up the destination's readers."""
        producer = self._producer
        if isinstance(producer, IdempotentProducer):
            await close_quietly(producer)
            return
        try:
            if isinstance(producer.state, Open | Broken):
                with suppress(KafkaError, TimeoutError):
                    await asyncio.wait_for(producer.abort(), self._target.broker_timeout)
        finally:
            await producer.close()

    def _begin(self) -> None:
        if isinstance(self._producer, TransactionalProducer) and isinstance(self._producer.state, Ready):
            self._producer.begin()


class WayBackWriter(CopyWriter):
    """Writes records outside the transactions, so that the destination gets no marker.

    The records wait until `commit`, which announces them in the journal first.
    """

    def __init__(self, target: Target, topic: str, key: str) -> None:
        super().__init__(target, topic, key)
        self._record_producer = IdempotentProducer(target.cluster, writing_options(target))
        self._window = SendWindow()
        self._record_producer.outbox.check_each_send(self._window.check)
        self._waiting: list[tuple[list[Match], Sequence[Compression]]] = []
        self._sent: Counter[int] = Counter()
        """The records of each partition so far, which is the next sequence number."""

    async def _accept(self, matches: list[Match], codecs: Sequence[Compression]) -> None:
        if matches:
            self._waiting.append((matches, codecs))

    async def commit(
        self,
        positions: dict[int, int],
        epochs: dict[int, int] | None = None,
        carried: dict[int, list[OffsetRun]] | None = None,
    ) -> int:
        """See `CopyWriter`."""
        if self._waiting:
            producer = await self._record_producer.identity()
            announced = await self._expected_runs()
            sequences = {partition: self._sent[partition] & MAX_SEQUENCE for partition in announced}
            identity = producer.producer_id, producer.epoch
            self._window.reopen()
            await self.store(
                CopyCheckpoint(
                    positions={},
                    runs={},
                    epochs=epochs or {},
                    announced=announced,
                    producer=identity,
                    sequences=sequences,
                    carried=carried or {},
                )
            )
            for partition, runs in announced.items():
                self._sent[partition] += sum(run.length for run in runs)
            for matches, codecs in self._waiting:
                await self._produce(self._record_producer, matches, codecs)
            self._waiting = []
            await self._record_producer.flush()
        return await super().commit(positions, epochs, carried)

    async def _expected_runs(self) -> dict[int, list[OffsetRun]]:
        """The offsets that the waiting records get, unless another producer writes meanwhile."""
        records = [
            (partition, record.offset) for matches, _ in self._waiting for partition, record in matches
        ]
        topic = await known_topic(self._target, self._topic)
        ends = await offsets_at(self._target, topic, {partition for partition, _ in records}, LATEST)
        runs: dict[int, list[OffsetRun]] = {}
        for partition, offset in records:
            add_to_runs(runs.setdefault(partition, []), offset, ends[partition])
            ends[partition] += 1
        return runs

    async def aclose(self) -> None:
        """See `CopyWriter`."""
        try:
            await close_quietly(self._record_producer)
        finally:
            await super().aclose()
