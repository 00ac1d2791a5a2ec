"""Members of groups: some read and commit, others copy what they read in transactions."""

from collections import deque
from collections.abc import Iterable, Sequence

from chaos.cluster.clients.clients import FETCH_WAIT, ClientContext, SimulatedClient, reads
from chaos.judge.history import (
    Assigned,
    Committed,
    OffsetFetched,
    Outcome,
    Polled,
    Read,
    Sent,
    Settled,
    encode_value,
)
from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.cluster import ClusterClient
from kraft.client.consumer import EARLIEST, Fetched, TopicPartition
from kraft.client.consuming.fetcher import FetchOptions
from kraft.client.consuming.membership import GroupOptions
from kraft.client.errors import AbortableTransactionError, FatalTransactionError, OutcomeUnknownError
from kraft.client.group_consumer import GroupConsumer
from kraft.client.producing.lanes import Acknowledged, ProducerOptions
from kraft.client.transactions import TransactionalProducer, TransactionOptions

READERS = "readers"
COPIERS = "copiers"
LEAVE_CHANCE = 0.02
"""Probability that a member leaves after a poll, explicitly or silently."""
ABORT_CHANCE = 0.1
LINGER_CHANCE = 0.2
"""Probability that a transaction stays open for a while after its last send."""
FREEZE = 7.0
"""Seconds: long enough for another member to take over and copy the same records."""
SHARED_ID_CHANCE = 0.5
"""Fraction of histories in which all copiers share one transactional id and fence each other."""


class GroupClient(SimulatedClient):
    """A group member that occasionally leaves and rejoins."""

    group = READERS
    committed_only = False

    def __init__(self, context: ClientContext, number: int) -> None:
        super().__init__(context, number)
        self.assignment = -1

    async def work(self, cluster: ClusterClient) -> None:
        while not self.stopping.is_set():
            options = GroupOptions(
                self.group,
                session_timeout=2.0,
                rebalance_timeout=6.0,
                heartbeat_interval=0.9,
                commit_timeout=8.0,
                reset=EARLIEST,
            )
            consumer = GroupConsumer(
                cluster,
                [self.context.topic],
                options,
                FetchOptions(committed_only=self.committed_only, max_wait=FETCH_WAIT),
                on_assigned=self._assigned,
            )
            try:
                await self.work_as_member(cluster, consumer)
            except FatalTransactionError:
                await self.pause(2.5)
            except KafkaError:
                await self.pause(0.2)
            finally:
                await consumer.close(leave=self.rng.random() < 0.5)

    async def work_as_member(self, cluster: ClusterClient, consumer: GroupConsumer) -> None:
        """Work as a member until the client stops or leaves. After a KafkaError the client rejoins."""
        raise NotImplementedError

    def _assigned(self, partitions: Iterable[TopicPartition]) -> None:
        self.assignment += 1
        named = tuple((partition.topic, partition.partition) for partition in partitions)
        self.note(Assigned(self.name, self.now, self.assignment, named))

    def stays(self) -> bool:
        """Whether the member stays for another poll."""
        return not self.stopping.is_set() and self.rng.random() >= LEAVE_CHANCE

    def note_poll(self, fetched: list[Fetched], transaction: int | None = None) -> tuple[Read, ...]:
        """Record the result of a non-empty poll."""
        records = reads(fetched)
        if records:
            self.note(Polled(self.name, self.now, self.assignment, records, self.committed_only, transaction))
        return records

    async def fetch_offsets(self, consumer: GroupConsumer, partitions: Sequence[TopicPartition]) -> None:
        """Fetch and record the group's committed offsets."""
        began = self.now
        found = await consumer.committed(partitions)
        for partition in partitions:
            offset = found[partition].offset if partition in found else None
            self.note(
                OffsetFetched(self.name, self.now, consumer.options.group_id, *partition, offset, began)
            )


class SimulatedMember(GroupClient):
    """Consumes in a group and commits its position."""

    async def work_as_member(self, cluster: ClusterClient, consumer: GroupConsumer) -> None:  # noqa: ARG002
        asked = self.assignment
        while self.stays():
            await self.pause(1.0)
            self.note_poll(await consumer.poll(0.5, max_records=self.rng.choice((5, 100))))
            if self.rng.random() < 0.3:
                await self._commit(consumer)
            if self.assignment != asked or self.rng.random() < 0.25:
                asked = self.assignment
                await self.fetch_offsets(consumer, consumer.assignment)

    async def _commit(self, consumer: GroupConsumer) -> None:
        offsets = consumer.positions
        began = self.now
        outcome = Outcome.UNKNOWN
        try:
            await consumer.commit(offsets)
            outcome = Outcome.ACKNOWLEDGED
        except OutcomeUnknownError:
            raise
        except KafkaError:
            outcome = Outcome.REFUSED
            raise
        finally:
            for partition, offset in offsets.items():
                self.note(
                    Committed(self.name, self.now, self.group, *partition, offset, outcome, began=began)
                )


class Copier(GroupClient):
    """Consumes, transforms and produces: each poll is a transaction, which commits the offsets as well."""

    group = COPIERS
    committed_only = True

    def __init__(self, context: ClientContext, number: int) -> None:
        super().__init__(context, number)
        self._unsettled: dict[int, deque[int]] = {index: deque() for index in range(context.partitions)}
        rivals = context.chance(COPIERS).random() < SHARED_ID_CHANCE
        self._transactional_id = COPIERS if rivals else self.name

    async def work_as_member(self, cluster: ClusterClient, consumer: GroupConsumer) -> None:
        producer = TransactionalProducer(
            cluster,
            self._transactional_id,
            ProducerOptions(),
            TransactionOptions(timeout=5.0, step_timeout=8.0),
            on_acknowledged=self._acknowledged,
            clock_ms=self.now_ms,
        )
        async with producer:
            await producer.init()
            while self.stays():
                await self.pause(1.8)
                fetched = await consumer.poll(0.5, max_records=self.rng.choice((20, 400)))
                if fetched:
                    await self._copy(producer, consumer, fetched)

    async def _copy(
        self, producer: TransactionalProducer, consumer: GroupConsumer, fetched: list[Fetched]
    ) -> None:
        number = self.context.recorder.new_transaction()
        self.note_poll(fetched, number)
        try:
            producer.begin()
            offsets = await self._send(producer, fetched, number)
            for partition, offset in offsets.items():
                self.note(
                    Committed(self.name, self.now, self.group, *partition, offset, Outcome.UNKNOWN, number)
                )
            await producer.send_offsets(offsets, consumer.group_metadata)
            if self.rng.random() < LINGER_CHANCE:
                await self.pause(0.5)
            await self._end(producer, number, commit=self.rng.random() >= ABORT_CHANCE)
        except AbortableTransactionError:
            await self._end(producer, number, commit=False)
        finally:
            self._forget_unsettled()

    async def _send(
        self, producer: TransactionalProducer, fetched: list[Fetched], number: int
    ) -> dict[TopicPartition, int]:
        context = self.context
        offsets = {}
        for part in fetched:
            partition = part.partition.partition % context.partitions
            for read, record in zip(reads([part]), part.records, strict=True):
                copy = context.recorder.new_record()
                key = record.key or b""
                sent = Sent(
                    self.name, self.now, copy, context.copies, partition, int(key), number, read.record
                )
                self.note(sent)
                self._unsettled[partition].append(copy)
                value = encode_value(copy, self.name, key)
                await producer.send(context.copies, value, key=key, partition=partition)
            if part.records:
                offsets[part.partition] = part.records[-1].offset + 1
        return offsets

    async def _end(self, producer: TransactionalProducer, number: int, *, commit: bool) -> None:
        """End the transaction. Raises if the member must start over, which includes an abort."""
        await self.end_transaction(producer, number, commit=commit)
        if not commit:
            # The records must be read again from the group's committed offsets.
            raise KafkaError(ErrorCode.TRANSACTION_ABORTABLE, "the transaction was aborted")

    def _acknowledged(self, batch: Acknowledged) -> None:
        unsettled = self._unsettled[batch.partition]
        for index in range(min(batch.count, len(unsettled))):
            offset = batch.base_offset + index if batch.base_offset >= 0 else None
            self.note(Settled(self.name, self.now, unsettled.popleft(), Outcome.ACKNOWLEDGED, offset))

    def _forget_unsettled(self) -> None:
        for unsettled in self._unsettled.values():
            while unsettled:
                self.note(Settled(self.name, self.now, unsettled.popleft(), Outcome.UNKNOWN))


class ZombieCopier(Copier):
    """A copier whose process freezes between a poll and its transaction, until its session has expired."""

    def __init__(self, context: ClientContext, number: int) -> None:
        super().__init__(context, number)
        self._transactional_id = self.name  # only the group's generation can fence it

    async def _copy(
        self, producer: TransactionalProducer, consumer: GroupConsumer, fetched: list[Fetched]
    ) -> None:
        self.loop.pause()
        self.context.simulator.call_at(self.now + FREEZE, self.loop.resume)
        await self.pause(0.001)
        await super()._copy(producer, consumer, fetched)


class LastOffsetFetcher(GroupClient):
    """Fetches the groups' committed offsets at the end of a history."""

    async def work(self, cluster: ClusterClient) -> None:
        context = self.context
        partitions = [TopicPartition(context.topic, index) for index in range(context.partitions)]
        for group in (READERS, COPIERS):
            consumer = GroupConsumer(cluster, [context.topic], GroupOptions(group, commit_timeout=20.0))
            await self.fetch_offsets(consumer, partitions)
            await consumer.close(leave=False)
