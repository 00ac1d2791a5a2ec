"""Clients that write a transaction to a topic as soon as it is created.

Some brokers do not know the topic yet, possibly including the transaction coordinator.
"""

from collections.abc import Callable
from dataclasses import replace

from chaos.cluster.clients.administrators import create_topic
from chaos.cluster.clients.clients import ClientContext, LastReader, SimulatedClient
from chaos.judge.history import Outcome, Sent, Settled, encode_value
from kafkawire.errors import KafkaError
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.errors import AbortableTransactionError
from kraft.client.producing.lanes import Acknowledged, ProducerOptions
from kraft.client.transactions import TransactionalProducer, TransactionOptions

NEW_TOPICS_ID = "new-topic-writers"
"""The transactional id."""
EVERY = 2.0
"""Mean seconds between two topics."""
REQUEST_TIMEOUT = 3.0
"""Topic creation timeout in seconds."""
RECORDS = 3


class NewTopicWriter(SimulatedClient):
    """Creates topics of one partition, and writes a transaction to each."""

    def __init__(self, context: ClientContext, number: int) -> None:
        super().__init__(context, number)
        self.topics: list[str] = []
        self.before_creation: Callable[[], object] | None = None
        self._unsettled: list[int] = []

    async def work(self, cluster: ClusterClient) -> None:
        while not self.stopping.is_set():
            await self.sleep_until(self.now + self.rng.expovariate(1.0 / EVERY))
            topic = f"young-{len(self.topics)}"
            try:
                async with self._producer(cluster) as producer:
                    await producer.init()
                    if self.before_creation is not None:
                        self.before_creation()
                    await create_topic(Admin(cluster, REQUEST_TIMEOUT), topic, 1)
                    self.topics.append(topic)
                    for _ in range(self.rng.choice((1, 1, 3))):
                        await self._transact(producer, topic)
            except (KafkaError, *CONNECTION_FAILURES):
                await self.pause(0.2)

    def _producer(self, cluster: ClusterClient) -> TransactionalProducer:
        return TransactionalProducer(
            cluster,
            NEW_TOPICS_ID,
            ProducerOptions(),
            TransactionOptions(timeout=5.0, step_timeout=8.0),
            on_acknowledged=self._acknowledged,
            clock_ms=self.now_ms,
        )

    async def _transact(self, producer: TransactionalProducer, topic: str) -> None:
        recorder = self.context.recorder
        number = recorder.new_transaction()
        try:
            producer.begin()
            for _ in range(RECORDS):
                record = recorder.new_record()
                self.note(Sent(self.name, self.now, record, topic, 0, 0, number))
                self._unsettled.append(record)
                await producer.send(topic, encode_value(record, self.name, b"0"), key=b"0", partition=0)
            await self.end_transaction(producer, number, commit=True)
        except AbortableTransactionError:
            await self.end_transaction(producer, number, commit=False)
        finally:
            for record in self._unsettled:
                self.note(Settled(self.name, self.now, record, Outcome.UNKNOWN))
            self._unsettled.clear()

    def _acknowledged(self, batch: Acknowledged) -> None:
        for index in range(min(batch.count, len(self._unsettled))):
            offset = batch.base_offset + index if batch.base_offset >= 0 else None
            self.note(Settled(self.name, self.now, self._unsettled.pop(0), Outcome.ACKNOWLEDGED, offset))


class LastReaderOfNewTopics(LastReader):
    """Reads all records of the new-topic writers at the end of a history."""

    def __init__(self, context: ClientContext, number: int, new_topic_writer: NewTopicWriter) -> None:
        super().__init__(replace(context, partitions=1), number)
        self.topics = tuple(new_topic_writer.topics)
