"""The clients of a queue. `chaos.queues` has their behaviour, which runs with real processes too."""

import asyncio

from chaos.cluster.clients.administrators import REPLICAS, create_topic
from chaos.cluster.clients.clients import ClientContext, LastReader, SimulatedClient
from chaos.judge.history import Compacted, Sent, encode_value
from chaos.queues import members
from chaos.queues.queue import SHORT_LOCKS, Queue, headers_of, prepare_queue
from chaos.queues.tap import TappedCluster, Witness
from chaos.queues.unruly import NAPS, misbehave
from kafkawire.errors import KafkaError
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.producing.lanes import ProducerOptions
from kraft.client.transactions import TransactionalProducer, TransactionOptions

SETTINGS = {
    **SHORT_LOCKS,
    "group.share.min.heartbeat.interval.ms": "100",
    "group.share.heartbeat.interval.ms": "1500",
    "group.share.min.session.timeout.ms": "500",
    "group.share.session.timeout.ms": "4000",
    "share.coordinator.state.topic.num.partitions": "2",
    "share.coordinator.snapshot.update.records.per.snapshot": "10",
    "share.coordinator.state.topic.prune.interval.ms": "3000",
}
"""The nodes' settings. Snapshots and pruning of the stored state are frequent."""
CAREFUL_LOCK = 15.0
"""Seconds. A restart of all brokers is shorter."""
ABORTS = 0.2
OPEN_FOR = 0.1
"""Seconds before a transaction ends. An abort would otherwise discard the records unsent."""
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "2000"}
"""A segment has several transactions, so one read does too."""


def queue_of(context: ClientContext) -> Queue:
    """The queue of a history."""
    rng = context.chance("queue")
    return Queue(
        context.partitions,
        lock=CAREFUL_LOCK if context.has_careful_workers else rng.choice((1.0, 2.0)),
        attempts=rng.choice((2, 3, 5)),
        backoff=rng.choice((0.0, 0.0, 0.2)),
        committed_only=rng.random() < 0.7,
        from_first=rng.random() < 0.6 or context.reads_queue_from_first,
    )


def queue_clients(context: ClientContext, first: int, *, falls_behind: bool) -> list[SimulatedClient]:
    """The clients that run during the faults, numbered from `first`."""
    kinds: tuple[type[SimulatedClient], ...]
    kinds = (TaskWriter, NappingWorker) if falls_behind else (TaskWriter, Worker, UnrulyWorker, UnrulyWorker)
    if context.has_careful_workers:
        kinds = (TaskWriter, CarefulWorker, CarefulWorker, CarefulWorker)
    return [kind(context, number) for number, kind in enumerate(kinds, first)]


class QueueCreator(SimulatedClient):
    """Creates the queue."""

    async def work(self, cluster: ClusterClient) -> None:
        queue = queue_of(self.context)
        replicas = REPLICAS if len(self.context.bootstrap) >= REPLICAS else -1
        await prepare_queue(cluster, queue, replicas)
        configs = COMPACTED if self.context.compacts_queue else None
        await create_topic(Admin(cluster), queue.topic, queue.partitions, configs, replicas)
        self.note(queue.declared(self.name, self.now))
        if configs:
            self.note(Compacted(self.name, self.now, queue.topic))


class TaskWriter(SimulatedClient):
    """Sends tasks in transactions that commit or abort."""

    async def work(self, cluster: ClusterClient) -> None:
        queue = queue_of(self.context)
        options = TransactionOptions(timeout=5.0, step_timeout=8.0)
        while not self.stopping.is_set():
            try:
                async with TransactionalProducer(
                    cluster, self.name, ProducerOptions(), options, clock_ms=self.now_ms
                ) as producer:
                    await producer.init()
                    while not self.stopping.is_set():
                        await self._transact(producer, queue)
                        await self.sleep_until(self.now + self.rng.expovariate(1.0))
            except (KafkaError, *CONNECTION_FAILURES):
                await self.pause(0.2)

    async def _transact(self, producer: TransactionalProducer, queue: Queue) -> None:
        recorder = self.context.recorder
        number = recorder.new_transaction()
        partition = self.rng.randrange(queue.partitions)
        producer.begin()
        for _ in range(self.rng.choice((1, 6, 20))):
            record = recorder.new_record()
            key_number = record if self.context.compacts_queue else 0
            self.note(Sent(self.name, self.now, record, queue.topic, partition, key_number, number))
            key = b"%d" % key_number
            value = encode_value(record, self.name, key)
            await producer.send(queue.topic, value, key=key, partition=partition, headers=headers_of(record))
        await asyncio.sleep(OPEN_FOR)
        await self.end_transaction(producer, number, commit=self.rng.random() >= ABORTS)


class Worker(SimulatedClient):
    """Runs the SDK's share member."""

    def cluster(self) -> TappedCluster:
        """See `SimulatedClient`."""
        witness = Witness(self.name, queue_of(self.context), lambda: self.now, self.note)
        return TappedCluster(witness, self.addresses, ClusterOptions(client_id=self.name), self.dial)

    async def work(self, cluster: ClusterClient) -> None:
        assert isinstance(cluster, TappedCluster)
        await self._consume(cluster)

    async def _consume(self, cluster: TappedCluster) -> None:
        await members.work(cluster, self.rng, self.stopping.is_set)


class CarefulWorker(Worker):
    """Demands that each task runs once. Only for histories whose faults are all graceful."""

    async def _consume(self, cluster: TappedCluster) -> None:
        await members.work_carefully(cluster, self.rng, self.stopping.is_set)


class UnrulyWorker(Worker):
    """See `chaos.queues.unruly`."""

    async def _consume(self, cluster: TappedCluster) -> None:
        await misbehave(cluster, self.rng, self.stopping.is_set)


class NappingWorker(Worker):
    """The only worker of a queue with a backlog. Compaction goes on between its fetches."""

    async def _consume(self, cluster: TappedCluster) -> None:
        joined = self.now  # only a member's heartbeat makes the group's state
        await members.work(cluster, self.rng, lambda: self.now > joined)
        await misbehave(cluster, self.rng, self.stopping.is_set, NAPS)


class LastWorker(Worker):
    """Drains the queue at the end of a history, and reads the dead letters."""

    async def _consume(self, cluster: TappedCluster) -> None:
        await members.drain(cluster, self.rng)


class LastReaderOfTasks(LastReader):
    """Reads the queue's topic, so that the judge knows the offset of each committed task."""

    def __init__(self, context: ClientContext, number: int) -> None:
        super().__init__(context, number)
        self.topics = (queue_of(context).topic,)
