"""The applications on either side of a mirror."""

from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress

from chaos.cluster.checks.convergence import StoredRecord
from chaos.cluster.clients import key_writers
from chaos.cluster.clients.administrators import create_topic
from chaos.cluster.clients.clients import FETCH_WAIT, SimulatedClient
from chaos.cluster.clients.group_deleters import commit_once
from chaos.cluster.plan import TOPIC
from chaos.mirrors.sides import Side
from kafkawire.aliases import PartitionName
from kafkawire.errors import KafkaError
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.consumer import EARLIEST, Consumer, ConsumerOptions, TopicPartition
from kraft.client.coordinators import Coordinator, CoordinatorType
from kraft.client.producer import IdempotentProducer
from kraft.client.producing.lanes import ProducerOptions
from kraft.client.transactions import TransactionalProducer, TransactionOptions

FAILURES = (KafkaError, *CONNECTION_FAILURES)
THROTTLED = "leader.replication.throttled.replicas"
"""A config that names the source's brokers, and must not follow."""
IDLE = 1
"""The partition of `TOPIC` that gets one batch on each side."""
BATCH = 4
"""Records of each batch. Equal sizes give colliding producers equal sequences."""
GROUPS = ("current", "lagging", "moving")
CURRENT, LAGGING, MOVING = GROUPS


async def create_topics(cluster: ClusterClient) -> None:
    """Create the writers' topic, and the compacted topic."""
    await create_topic(Admin(cluster), TOPIC, 2, {THROTTLED: "0:1", "max.message.bytes": "100000"})
    await create_topic(Admin(cluster), key_writers.TOPIC, 1, key_writers.CONFIGS)


class SideClient(SimulatedClient):
    """Repeats `session` until it is stopped, whatever the cluster refuses."""

    def __init__(self, side: Side) -> None:
        super().__init__(side.context, next(side.client_numbers))
        self.side = side

    async def work(self, cluster: ClusterClient) -> None:
        while not self.stopping.is_set():
            with suppress(*FAILURES):
                await self.session(cluster)
            await self.pause(0.3)

    async def session(self, cluster: ClusterClient) -> None:
        """Do a piece of the work. Raises FAILURES."""
        raise NotImplementedError

    def indexes(self) -> list[int]:
        """The partitions that `TOPIC` has now."""
        return [index for topic, index in self.side.partitions() if topic == TOPIC]


class BatchWriter(SideClient):
    """Sends a few batches with each new idempotent producer. `promises` says whether a value must show."""

    def __init__(self, side: Side, promises: dict[bytes, bool]) -> None:
        super().__init__(side)
        self._promises = promises
        self._is_first = True

    async def session(self, cluster: ClusterClient) -> None:
        async with IdempotentProducer(cluster, clock_ms=self.now_ms) as producer:
            for _ in range(self.rng.choice((1, 3, 8))):
                if not self.stopping.is_set():
                    values = await self._send(producer, self.indexes() if self._is_first else self._busy())
                    await producer.flush()
                    self._promises.update(dict.fromkeys(values, True))
                    self._is_first = False
                    await self.pause(0.4)

    def _busy(self) -> list[int]:
        return [self.rng.choice([index for index in self.indexes() if index != IDLE])]

    async def _send(
        self, producer: IdempotentProducer | TransactionalProducer, indexes: Sequence[int]
    ) -> list[bytes]:
        values = []
        for index in sorted([*indexes] * BATCH):
            values.append(f"{self.name}:{self.context.recorder.new_record()}".encode())
            await producer.send(TOPIC, values[-1], partition=index)
        return values


class TransactionWriter(BatchWriter):
    """Has a transaction open for most of the time."""

    async def session(self, cluster: ClusterClient) -> None:
        await self.pause(0.3)
        options = TransactionOptions(timeout=4.0, step_timeout=6.0, version=self.rng.choice((1, 2)))
        async with TransactionalProducer(
            cluster, "orders", ProducerOptions(), options, clock_ms=self.now_ms
        ) as producer:
            await producer.init()
            while not self.stopping.is_set():
                producer.begin()
                values = await self._send(producer, self._busy())
                commits = self.rng.random() < 0.6
                await self.sleep_until(self.now + self.rng.expovariate(1.0))
                await (producer.commit() if commits else producer.abort())
                self._promises.update(dict.fromkeys(values, commits))


class Committer(SideClient):
    """Commits the ends of `TOPIC` for `groups`, and older offsets for the group LAGGING."""

    def __init__(self, side: Side, groups: Sequence[str]) -> None:
        super().__init__(side)
        self._groups = groups

    async def session(self, cluster: ClusterClient) -> None:
        await self.sleep_until(self.now + self.rng.expovariate(3.0) * (len(GROUPS) / len(self._groups)) ** 2)
        group = self.rng.choice(self._groups)
        share = self.rng.random() / 2 if group == LAGGING else 1
        ends = {
            TopicPartition(TOPIC, index): int(self.side.ledger.end((TOPIC, index)) * share)
            for index in self.indexes()
        }
        coordinator = Coordinator(cluster, CoordinatorType.GROUP, group)
        try:
            if ends:
                await commit_once(coordinator, group, ends)
        finally:
            coordinator.close()


class CommittedReader(SideClient):
    """Reads all partitions under `read_committed`, and begins anew after an error."""

    def __init__(self, side: Side) -> None:
        super().__init__(side)
        self.reads: defaultdict[PartitionName, list[StoredRecord]] = defaultdict(list)

    async def session(self, cluster: ClusterClient) -> None:
        names = self.side.partitions()
        async with Consumer(cluster, ConsumerOptions(committed_only=True, max_wait=FETCH_WAIT)) as consumer:
            consumer.assign(await consumer.offsets([TopicPartition(*name) for name in names], EARLIEST))
            while names and names == self.side.partitions() and not self.stopping.is_set():
                for fetched in await consumer.poll(0.5):
                    self.reads[fetched.partition] += [
                        StoredRecord(record.offset, record.key, record.value) for record in fetched.records
                    ]
                await self.pause(0.3)
