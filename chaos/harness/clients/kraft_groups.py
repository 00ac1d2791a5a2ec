"""Our own client in groups: a member that commits, and a transactional copier."""

import contextlib
import time
from collections.abc import Mapping

from chaos.harness.clients.client_process import Stop
from chaos.harness.clients.journal import NONE, ClientJournal, SentRun
from chaos.harness.clients.kraft_reading import COMMITTED, connect, reads_of
from chaos.harness.clients.tasks import KEYS, Task, payload, wire_key
from chaos.judge.history import Outcome, Read, encode_value
from kafkawire.errors import KafkaError
from kraft.client.cluster import ClusterClient
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.consumer import EARLIEST, LATEST, Consumer, TopicPartition
from kraft.client.consuming.membership import GroupOptions
from kraft.client.errors import AbortableTransactionError, OutcomeUnknownError
from kraft.client.group_consumer import GroupConsumer, Partitions
from kraft.client.producing.batches import Delivery
from kraft.client.transactions import Dead, TransactionalProducer, TransactionOptions

BATCH = 500
POLL = 0.2
COMMIT_EVERY = 0.5
COMMIT_TIMEOUT = 10.0


class _Member:
    """A group consumer that records its assignments and tracks its uncommitted offsets."""

    def __init__(self, task: Task, journal: ClientJournal, cluster: ClusterClient) -> None:
        self._task = task
        self._journal = journal
        self._partitions = [TopicPartition(task.topic, index) for index in range(task.partitions)]
        self._ends = Consumer(cluster, COMMITTED)
        self.to_commit: dict[TopicPartition, int] = {}
        self.consumer = GroupConsumer(
            cluster,
            [task.topic],
            GroupOptions(
                task.group,
                session_timeout=6.0,
                heartbeat_interval=0.5,
                commit_timeout=COMMIT_TIMEOUT,
                reset=EARLIEST,
            ),
            COMMITTED,
            on_assigned=self._assigned,
            on_revoked=self._revoked,
        )

    def _assigned(self, partitions: Partitions) -> None:
        self.to_commit.clear()
        self._journal.assigned(partitions)

    def _revoked(self, _: Partitions) -> None:
        self.to_commit.clear()
        self._journal.assigned(())

    async def poll(self) -> list[Read]:
        """Poll for records."""
        return reads_of(await self.consumer.poll(POLL, BATCH))

    async def rewind(self) -> None:
        """Seek to the committed offsets; later records were not processed."""
        partitions = self.consumer.assignment
        committed = await self.consumer.committed(partitions)
        starts = await self._ends.offsets(
            [partition for partition in partitions if partition not in committed], EARLIEST
        )
        self._journal.assigned(partitions)
        for partition in partitions:
            self.consumer.seek(
                partition, committed[partition].offset if partition in committed else starts[partition]
            )

    async def everything_is_committed(self) -> bool:
        """Whether the group has committed the end of every partition; False if unknown."""
        began = time.monotonic()
        try:
            committed = await self.consumer.committed(self._partitions)
            ends = await self._ends.offsets(self._partitions, LATEST)
        except (KafkaError, *CONNECTION_FAILURES) as failure:
            self._journal.note(f"committed: {failure!r}")
            return False
        for partition in self._partitions:
            offset = committed[partition].offset if partition in committed else NONE
            self._journal.fetched((self._task.group, *partition), offset, began)
        return all(
            ends[partition] == 0
            or (partition in committed and committed[partition].offset >= ends[partition])
            for partition in self._partitions
        )


async def consume_in_group(task: Task, journal: ClientJournal, stop: Stop) -> None:
    """A member that commits its position twice a second."""
    async with connect(task) as cluster:
        member = _Member(task, journal, cluster)
        last = time.monotonic()
        async with member.consumer:
            while True:
                reads = await member.poll()
                journal.polled(reads, committed_only=True)
                member.to_commit.update(_next_offsets(reads))
                if member.to_commit and time.monotonic() >= last + COMMIT_EVERY:
                    await _commit(task, member, journal)
                    last = time.monotonic()
                idle = not reads and not member.to_commit
                if stop.asked and idle and await member.everything_is_committed():
                    break


def _next_offsets(reads: list[Read]) -> dict[TopicPartition, int]:
    return {TopicPartition(read.topic, read.partition): read.offset + 1 for read in reads}


async def _commit(task: Task, member: _Member, journal: ClientJournal) -> None:
    wanted = dict(member.to_commit)
    began = time.monotonic()
    outcome = Outcome.ACKNOWLEDGED
    try:
        await member.consumer.commit(wanted)
        member.to_commit.clear()
    except OutcomeUnknownError as failure:
        outcome = Outcome.UNKNOWN
        journal.note(f"commit: {failure!r}")
    except KafkaError as failure:
        outcome = Outcome.REFUSED
        member.to_commit.clear()  # this or another member will read the records again
        journal.note(f"commit: {failure!r}")
    for partition, offset in wanted.items():
        journal.committed((task.group, *partition), offset, outcome, began)


async def copy(task: Task, journal: ClientJournal, stop: Stop) -> None:
    """Consume, produce and commit in transactions until all of the source is copied."""
    async with connect(task) as cluster:
        member = _Member(task, journal, cluster)
        producer = TransactionalProducer(
            cluster,
            task.name.partition("#")[0],
            transactions=TransactionOptions(timeout=10.0, step_timeout=COMMIT_TIMEOUT),
        )
        async with member.consumer, producer:
            await producer.init()
            copier = _Copier(task, journal, producer, member)
            while True:
                reads = await member.poll()
                if reads:
                    await copier.copy(reads)
                elif stop.asked and await member.everything_is_committed():
                    break


class _Copier:
    def __init__(
        self, task: Task, journal: ClientJournal, producer: TransactionalProducer, member: _Member
    ) -> None:
        self._task = task
        self._journal = journal
        self._producer = producer
        self._member = member
        self._transaction = task.first_record
        self._next_record = task.first_record
        self._pad = payload(task)

    async def copy(self, reads: list[Read]) -> None:
        """Run one transaction. Raises KafkaError for errors that require a new producer."""
        journal = self._journal
        number = self._transaction
        self._transaction += 1
        journal.polled(reads, committed_only=True, transaction=number)
        sent: dict[int, Delivery] = {}
        try:
            self._producer.begin()
            await self._send(reads, number, sent)
            began = time.monotonic()
            offsets = _next_offsets(reads)
            await self._producer.send_offsets(offsets, self._member.consumer.group_metadata)
            self._write_offsets(offsets, began, number)
            journal.committing(number, commit=True)
            await self._producer.commit()
            await self._settle(sent)
            journal.ended(number, Outcome.ACKNOWLEDGED, commit=True)
        except AbortableTransactionError as failure:
            journal.note(f"aborting: {failure!r}")
            await self._settle(sent)
            await self._abort(number)
            await self._member.rewind()
        except OutcomeUnknownError as failure:
            journal.note(f"ended somehow: {failure!r}")
            await self._settle(sent)
            journal.ended(number, Outcome.UNKNOWN, commit=True)
            await self._begin_again()

    def _write_offsets(self, offsets: Mapping[TopicPartition, int], began: float, number: int) -> None:
        for partition, offset in offsets.items():
            group_partition = (self._task.group, *partition)
            self._journal.committed(group_partition, offset, Outcome.ACKNOWLEDGED, began, number)

    async def _send(self, reads: list[Read], number: int, sent: dict[int, Delivery]) -> None:
        for read in reads:
            record = self._next_record
            self._next_record = self._next_record + 1
            key = record % KEYS
            self._journal.sent(
                SentRun(self._task.target, read.partition, key, record, 1, number, read.record)
            )
            value = encode_value(record, self._task.name, wire_key(key), self._pad)
            sent[record] = await self._producer.send(
                self._task.target, value, key=wire_key(key), partition=read.partition
            )

    async def _settle(self, sent: Mapping[int, Delivery]) -> None:
        for record, delivery in sent.items():
            offset = NONE
            outcome = Outcome.UNKNOWN
            if delivery.done:
                with contextlib.suppress(KafkaError):
                    offset = await delivery
                    outcome = Outcome.ACKNOWLEDGED
            self._journal.settled(record, outcome, offset)
        self._journal.flush()

    async def _abort(self, number: int) -> None:
        self._journal.committing(number, commit=False)
        try:
            await self._producer.abort()
            self._journal.ended(number, Outcome.ACKNOWLEDGED, commit=False)
        except OutcomeUnknownError as failure:
            self._journal.note(f"aborted somehow: {failure!r}")
            self._journal.ended(number, Outcome.UNKNOWN, commit=False)
            await self._producer.init()

    async def _begin_again(self) -> None:
        """Resolve an unanswered commit or abort with `init`. The offsets then show the outcome."""
        if isinstance(self._producer.state, Dead):
            raise self._producer.state.error
        await self._producer.init()
        await self._member.rewind()
