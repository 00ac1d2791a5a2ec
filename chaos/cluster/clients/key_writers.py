"""Clients of a compacted topic: transactions overwrite and delete keys, and commit or abort."""

from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.clients.administrators import create_topic
from chaos.cluster.clients.clients import ClientContext, SimulatedClient
from chaos.judge.history import Outcome
from chaos.judge.keys import KeyedValue, KeyHistory
from kafkawire.errors import KafkaError
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.consumer import LATEST, Consumer, ConsumerOptions, TopicPartition
from kraft.client.errors import AbortableTransactionError, FatalTransactionError
from kraft.client.producing.lanes import ProducerOptions
from kraft.client.transactions import TransactionalProducer, TransactionOptions

TOPIC = "accounts"
CONFIGS = {"cleanup.policy": "compact", "segment.ms": "400"}
SETTINGS = {
    "log.cleaner.enable": "true",
    "log.cleaner.backoff.ms": "500",
    "log.cleaner.delete.retention.ms": "800",
    "log.cleaner.min.cleanable.ratio": "0.01",
}
"""The nodes' settings. They apply to the internal topics too."""
TRANSACTIONAL_IDS = 3
WINDOW = 6
"""Keys that a transaction chooses from. The window moves on, so no later write hides a wrong value."""
OPEN_FOR = 0.35
"""Mean seconds between a transaction's records and its end. Most faults thus meet an open transaction."""
ABORTS = 0.4
TOMBSTONES = 0.35


class KeyWriter(SimulatedClient):
    """Runs one transaction after the other, under changing transactional ids."""

    def __init__(self, context: ClientContext, number: int) -> None:
        super().__init__(context, number)
        self.history = KeyHistory()
        self.has_topic = False
        self._transactions = 0

    async def work(self, cluster: ClusterClient) -> None:
        while not self.stopping.is_set():
            try:
                if not self.has_topic:
                    await create_topic(Admin(cluster), TOPIC, 1, CONFIGS)
                    self.has_topic = True
                async with self._producer(cluster) as producer:
                    await producer.init()
                    for _ in range(self.rng.choice((1, 4, 12))):
                        if not self.stopping.is_set():
                            await self._transact(producer)
            except (KafkaError, *CONNECTION_FAILURES):
                await self.pause(0.2)

    def _producer(self, cluster: ClusterClient) -> TransactionalProducer:
        return TransactionalProducer(
            cluster,
            f"key-writer-{self.rng.randrange(TRANSACTIONAL_IDS)}",
            ProducerOptions(),
            TransactionOptions(timeout=5.0, step_timeout=8.0, version=self.rng.choice((1, 2, 2))),
            clock_ms=self.now_ms,
        )

    async def _transact(self, producer: TransactionalProducer) -> None:
        number = self._transactions + 1
        self._transactions = number
        writes = {
            b"%d" % key: None if self.rng.random() < TOMBSTONES else b"transaction %d" % number
            for key in self.rng.sample(range(number, number + WINDOW), self.rng.randint(1, 3))
        }
        commit = Outcome.REFUSED
        try:
            producer.begin()
            for key, value in writes.items():
                await producer.send(TOPIC, value, key=key, partition=0)
            await self.sleep_until(self.now + self.rng.expovariate(1.0 / OPEN_FOR))
            if self.rng.random() < ABORTS:
                await producer.abort()
            else:
                commit = Outcome.UNKNOWN
                await producer.commit()
                commit = Outcome.ACKNOWLEDGED
        except AbortableTransactionError, FatalTransactionError:
            commit = Outcome.REFUSED
            raise
        finally:
            self.history.ended(writes, commit)


class LastReaderOfKeys(SimulatedClient):
    """Reads the compacted topic at the end of a history, and compares it with the written transactions."""

    def __init__(self, context: ClientContext, number: int, history: KeyHistory) -> None:
        super().__init__(context, number)
        self._history = history

    async def work(self, cluster: ClusterClient) -> None:
        partition = TopicPartition(TOPIC, 0)
        read: list[KeyedValue] = []
        async with Consumer(cluster, ConsumerOptions(committed_only=True)) as consumer:
            ends = await consumer.offsets([partition], LATEST)
            consumer.assign({partition: 0})
            while consumer.positions[partition] < ends[partition]:
                for fetched in await consumer.poll():
                    read += [(record.key or b"", record.value) for record in fetched.records]
        for problem in self._history.problems(read):
            raise ViolationError(f"{TOPIC}: {problem}")
