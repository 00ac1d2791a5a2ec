"""The applications that write. `readers` has those that check what they read."""

from contextlib import suppress

from chaos.bucket.conditions import ACCOUNTS, EVENTS, FLEETING, SCRATCH, TASKS
from chaos.bucket.judged_cluster import JudgedCluster
from chaos.cluster.clients.administrators import create_topic
from chaos.cluster.clients.clients import SimulatedClient, Writer
from chaos.cluster.clients.group_clients import Copier, SimulatedMember
from chaos.cluster.clients.key_writers import KeyWriter
from chaos.cluster.clients.workers import TaskWriter, Worker, queue_of
from chaos.cluster.plan import TOPIC
from chaos.mirrors.workloads import FAILURES
from chaos.queues.queue import prepare_queue
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.client.producer import IdempotentProducer
from kraft.client.producing.lanes import ProducerOptions
from kraft.client.transactions import TransactionalProducer, TransactionOptions

EVENT_PARTITIONS = 2
TRANSACTION = b"transaction"
"""The key of the records that a transaction writes to each partition of EVENTS, with one value."""
MAX_BATCH = 5
LATE_START = 5.0
"""Seconds within which the readers of a first cluster begin. Their first records are then often offloaded."""


async def create_topics(own: JudgedCluster, cluster: ClusterClient) -> None:
    """Create the topics of the workloads."""
    if TASKS in own.setup.workloads:
        await prepare_queue(cluster, queue_of(own.context), own.shape.replicas)
    for topic in own.setup.topics(own.rates):
        await _create(own, topic, cluster)


async def _create(own: JudgedCluster, topic: str, cluster: ClusterClient) -> None:
    configs = own.setup.topics(own.rates)[topic] | (own.setup.tiering(topic) if own.image.bucket.url else {})
    partitions = EVENT_PARTITIONS if topic == EVENTS else 1
    await create_topic(Admin(cluster), topic, partitions, configs, own.shape.replicas)


def applications(own: JudgedCluster) -> list[SimulatedClient]:
    """The clients of a cluster's workloads."""
    workloads = own.setup.workloads
    numbers = own.world.client_numbers
    clients: list[SimulatedClient] = [
        PlainWriter(own, topic) for topic in (EVENTS, FLEETING) if topic in workloads
    ]
    for topic, make in ((EVENTS, TransactionWriter), (SCRATCH, Recreator)):
        clients += [make(own)] if topic in workloads else []
    if ACCOUNTS in workloads:
        clients.append(key_writer := KeyWriter(own.context, next(numbers)))
        key_writer.has_topic = True
    for topic, kinds in (
        (TOPIC, (OrderWriter, SimulatedMember, EagerCopier)),
        (TASKS, (TaskWriter, LateWorker)),
    ):
        clients += [kind(own.context, next(numbers)) for kind in kinds if topic in workloads]
    return clients


class RepeatingClient(SimulatedClient):
    """Repeats `session` until it is stopped, whatever the cluster refuses."""

    def __init__(self, own: JudgedCluster) -> None:
        super().__init__(own.context, next(own.world.client_numbers))
        self.own = own

    async def work(self, cluster: ClusterClient) -> None:
        while not self.stopping.is_set():
            with suppress(*FAILURES):
                await self.session(cluster)
            await self.sleep_until(self.now + self.rng.uniform(0.05, 0.4))

    async def session(self, cluster: ClusterClient) -> None:
        """Do a piece of the work. Raises FAILURES."""
        raise NotImplementedError

    def new_value(self) -> bytes:
        """A value that no other record has."""
        return f"{self.name}:{self.context.recorder.new_record():.<40}".encode()


class PlainWriter(RepeatingClient):
    """Has one batch in flight. Timestamps go back and forth, within a batch too."""

    def __init__(self, own: JudgedCluster, topic: str = SCRATCH) -> None:
        super().__init__(own)
        self._topic = topic

    async def session(self, cluster: ClusterClient) -> None:
        async with IdempotentProducer(cluster, clock_ms=self.now_ms) as producer:
            for _ in range(round(self.rng.choice((0.8, 4.0)) / self.own.setup.pause)):
                if not self.stopping.is_set():
                    await self._write(producer)
                    await self.pause(self.own.setup.pause)

    async def _write(self, producer: IdempotentProducer) -> None:
        index = self.rng.randrange(EVENT_PARTITIONS) if self._topic == EVENTS else 0
        values = [self.new_value() for _ in range(self.rng.randint(1, MAX_BATCH))]
        for value in values:
            time_ms = self.now_ms() - self.rng.randrange(800)
            await producer.send(self._topic, value, partition=index, timestamp_ms=time_ms)
        await producer.flush()
        if self._topic == EVENTS:
            self.own.promises.update(dict.fromkeys(values, True))


class Recreator(PlainWriter):
    """Writes to a topic, deletes the topic, and creates it again."""

    async def session(self, cluster: ClusterClient) -> None:
        await _create(self.own, SCRATCH, cluster)
        await super().session(cluster)
        if not self.stopping.is_set():
            await Admin(cluster).delete_topic(SCRATCH)


class TransactionWriter(RepeatingClient):
    """Has a transaction open for most of the time, sometimes across several remote segments."""

    async def session(self, cluster: ClusterClient) -> None:
        options = TransactionOptions(timeout=4.0, step_timeout=6.0, version=self.rng.choice((1, 2)))
        async with TransactionalProducer(
            cluster, EVENTS, ProducerOptions(), options, clock_ms=self.now_ms
        ) as producer:
            await producer.init()
            while not self.stopping.is_set():
                value = self.new_value()
                commits = self.rng.random() < 0.5
                producer.begin()
                for index in range(EVENT_PARTITIONS):
                    await producer.send(EVENTS, value, key=TRANSACTION, partition=index)
                    await self.sleep_until(self.now + self.rng.expovariate(3.0))
                await (producer.commit() if commits else producer.abort())
                self.own.promises[value] = commits


class OrderWriter(Writer):
    """Writes the input of the exactly-once application."""

    burst_sizes = (1, 4, 12)
    mean_pause = 0.5


class EagerCopier(Copier):
    """The exactly-once application. Its transactional id is the same in each cluster."""

    async def work(self, cluster: ClusterClient) -> None:
        self._transactional_id = self.group
        await self.sleep_until(self.context.simulator.began + self.rng.uniform(0.0, LATE_START))
        await super().work(cluster)

    async def pause(self, mean: float) -> None:
        await super().pause(mean / 5)


class LateWorker(Worker):
    """Lets the first tasks age."""

    async def work(self, cluster: ClusterClient) -> None:
        await self.sleep_until(self.context.simulator.began + self.rng.uniform(0.0, 2 * LATE_START))
        await super().work(cluster)
