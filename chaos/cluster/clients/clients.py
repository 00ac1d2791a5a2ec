"""Clients of a simulated cluster. Each runs the real SDK in its own process and records its events."""

import asyncio
import contextlib
import random
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

from chaos.cluster.machines.loops import ProcessLoop, Simulator
from chaos.cluster.machines.nodes import KAFKA_PORT, host
from chaos.cluster.machines.streams import Streams, StreamTransport
from chaos.judge.history import (
    Assigned,
    Ended,
    Ending,
    Event,
    Outcome,
    Polled,
    Read,
    ReadBack,
    Sent,
    Settled,
    encode_value,
    record_of,
)
from chaos.simulation.virtual_time import EPOCH_MS
from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.client.connections import Connection
from kraft.client.consumer import LATEST, Consumer, ConsumerOptions, Fetched, TopicPartition
from kraft.client.errors import AbortableTransactionError, FatalTransactionError
from kraft.client.producer import IdempotentProducer
from kraft.client.producing.lanes import Acknowledged, ProducerOptions
from kraft.client.transactions import TransactionalProducer

FIRST_CLIENT = 1001
KEYS = 4
BATCH_SIZES = (256 * 1024, 450)
"""Bytes: the usual batch size, and a size that splits a burst into several in-flight batches."""
FETCH_WAIT = 1.5
"""Seconds that a fetch waits for records. Empty fetches waste simulation work."""
SEEK_CHANCE = 0.02
"""Probability that a reader seeks back after a poll, by up to MAX_SEEK_BACK records."""
MAX_SEEK_BACK = 200


@dataclass(slots=True)
class Recorder:
    """Records the history."""

    simulator: Simulator
    events: list[Event] = field(default_factory=list)
    records: int = 0
    transactions: int = 0

    def new_transaction(self) -> int:
        """Allocate a transaction number."""
        self.transactions += 1
        return self.transactions

    def new_record(self) -> int:
        """Allocate a record number."""
        self.records += 1
        return self.records


@dataclass(frozen=True, slots=True)
class ClientContext:
    """State shared by all clients.

    `bootstrap` holds broker ids. Records of `topic` are copied to `copies`, which has the same partition
    count.
    """

    simulator: Simulator
    streams: Streams
    recorder: Recorder
    chance: Callable[[str], random.Random]
    bootstrap: tuple[int, ...]
    topic: str
    copies: str
    partitions: int
    replicas: int = 3
    compacts_queue: bool = False
    """Whether the queue's topic is compacted. Each task then has its own key."""
    has_careful_workers: bool = False
    """Whether the queue's workers demand that each task runs once."""
    meets_corruption: bool = False
    """Whether batches change under a running broker, which serves the freshest batches unverified."""
    reads_queue_from_first: bool = False
    """Whether the queue begins at the first task, whatever the seed."""


class SimulatedClient:
    """A client process. Runs `work` on its own loop until `stop`."""

    def __init__(self, context: ClientContext, number: int) -> None:
        self.context = context
        self.machine = FIRST_CLIENT + number
        self.loop = ProcessLoop(context.simulator, f"client-{self.machine}")
        self.name = f"{type(self).__name__.removeprefix('Simulated').lower()}-{number}"
        self.rng = context.chance(self.name)
        self.stopping = asyncio.Event()
        self.task: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Start the client on its own loop."""
        self.loop.call_soon(self._start)

    def stop(self) -> None:
        """Ask the client to stop after its current operation."""
        self.loop.call_soon(self.stopping.set)

    def _start(self) -> None:
        self.task = self.loop.create_task(self._work())

    @property
    def done(self) -> bool:
        """Whether the client has finished. Re-raises any exception from `work`."""
        if self.task is None or not self.task.done():
            return False
        self.task.result()
        return True

    async def _work(self) -> None:
        async with self.cluster() as cluster:
            await self.work(cluster)

    def cluster(self) -> ClusterClient:
        """The cluster as this client sees it."""
        return ClusterClient(self.addresses, ClusterOptions(client_id=self.name), self.dial)

    @property
    def addresses(self) -> str:
        """The bootstrap addresses."""
        return ",".join(f"{host(node_id)}:{KAFKA_PORT}" for node_id in self.context.bootstrap)

    async def work(self, cluster: ClusterClient) -> None:
        """Run the client's workload."""
        raise NotImplementedError

    async def dial(self, make: Callable[[], Connection], name: str, port: int) -> None:
        """Connect to a broker, see `Dial`."""
        end = await self.context.streams.connect(self.machine, (name, port))
        StreamTransport(end, make(), (name, port))

    @property
    def now(self) -> float:
        return self.context.simulator.now

    def now_ms(self) -> int:
        return EPOCH_MS + int(self.now * 1000)

    def note(self, event: Event) -> None:
        """Record an event."""
        self.context.recorder.events.append(event)

    async def end_transaction(self, producer: TransactionalProducer, number: int, *, commit: bool) -> None:
        """Commit or abort transaction `number`, and record the outcome. Raises the producer's errors."""
        self.note(Ending(self.name, self.now, number, commit))
        outcome = Outcome.UNKNOWN
        try:
            await (producer.commit() if commit else producer.abort())
            outcome = Outcome.ACKNOWLEDGED
        except AbortableTransactionError, FatalTransactionError:
            outcome = Outcome.REFUSED if commit else Outcome.UNKNOWN
            raise
        finally:
            self.note(Ended(self.name, self.now, number, commit, outcome))

    async def pause(self, mean: float) -> None:
        """Wait for a random time."""
        await asyncio.sleep(self.rng.expovariate(1.0 / mean))

    async def sleep_until(self, when: float) -> None:
        """Sleep until `when`, or until the client is stopped."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout_at(when):
                await self.stopping.wait()


class Writer(SimulatedClient):
    """Sends bursts of records with an idempotent producer; replaces the producer after a fatal error."""

    burst_sizes: tuple[int, ...] = (1, 20, 50, 90)
    mean_pause = 2.4
    """Seconds between two bursts."""

    def __init__(self, context: ClientContext, number: int) -> None:
        super().__init__(context, number)
        self._waiting: dict[int, deque[int]] = {index: deque() for index in range(context.partitions)}

    async def work(self, cluster: ClusterClient) -> None:
        while not self.stopping.is_set():
            options = ProducerOptions(batch_size=self.rng.choice(BATCH_SIZES))
            producer = IdempotentProducer(
                cluster, options, on_acknowledged=self._acknowledged, clock_ms=self.now_ms
            )
            try:
                async with producer:
                    while not self.stopping.is_set():
                        await self._burst(producer)
                        await self.pause(self.mean_pause)
            except KafkaError:
                self._give_up()

    async def _burst(self, producer: IdempotentProducer) -> None:
        partition = self.rng.randrange(self.context.partitions)
        await self._send(producer, partition, self.rng.choice(self.burst_sizes))

    async def _send(self, producer: IdempotentProducer, partition: int, count: int) -> None:
        topic = self.context.topic
        for _ in range(count):
            key = self.rng.randrange(KEYS)
            key_bytes = b"%d" % key
            record = self.context.recorder.new_record()
            value = encode_value(record, self.name, key_bytes)
            self.note(Sent(self.name, self.now, record, topic, partition, key))
            self._waiting[partition].append(record)
            await producer.send(topic, value, key=key_bytes, partition=partition)

    def _acknowledged(self, batch: Acknowledged) -> None:
        waiting = self._waiting[batch.partition]
        for index in range(batch.count):
            offset = batch.base_offset + index if batch.base_offset >= 0 else None
            self.note(Settled(self.name, self.now, waiting.popleft(), Outcome.ACKNOWLEDGED, offset))

    def _give_up(self) -> None:
        for waiting in self._waiting.values():
            while waiting:
                self.note(Settled(self.name, self.now, waiting.popleft(), Outcome.UNKNOWN))


class LastWriter(Writer):
    """Writes to every partition after all faults are healed. A rejected record fails the history."""

    async def work(self, cluster: ClusterClient) -> None:
        async with IdempotentProducer(
            cluster, on_acknowledged=self._acknowledged, clock_ms=self.now_ms
        ) as producer:
            for partition in range(self.context.partitions):
                await self._send(producer, partition, 1)
            await producer.flush()


class SimulatedReader(SimulatedClient):
    """Reads every partition from its start, and occasionally seeks back."""

    committed_only = False

    def __init__(self, context: ClientContext, number: int) -> None:
        super().__init__(context, number)
        self.topic = context.topic
        self._assignment = -1

    async def work(self, cluster: ClusterClient) -> None:
        partitions = [TopicPartition(self.topic, index) for index in range(self.context.partitions)]
        options = ConsumerOptions(committed_only=self.committed_only, max_wait=FETCH_WAIT)
        async with Consumer(cluster, options) as consumer:
            self.assign(consumer, dict.fromkeys(partitions, 0))
            while not self.stopping.is_set():
                fetched = await self._poll(consumer, 0.8)
                self.note_poll(fetched)
                if fetched and self.rng.random() < SEEK_CHANCE:
                    back = self.rng.randrange(MAX_SEEK_BACK)
                    positions = consumer.positions
                    self.assign(
                        consumer, {partition: max(0, positions[partition] - back) for partition in partitions}
                    )

    async def _poll(self, consumer: Consumer, timeout: float | None = None) -> list[Fetched]:
        try:
            return await consumer.poll(timeout)
        except KafkaError as error:
            if error.code is not ErrorCode.CORRUPT_MESSAGE or not self.context.meets_corruption:
                raise
        await self.pause(0.5)
        return []

    def assign(self, consumer: Consumer, positions: dict[TopicPartition, int]) -> None:
        """Assign these positions and record the assignment."""
        self._assignment += 1
        named = tuple((partition.topic, partition.partition) for partition in positions)
        self.note(Assigned(self.name, self.now, self._assignment, named))
        consumer.assign(positions)

    def note_poll(self, fetched: list[Fetched]) -> None:
        """Record the result of a non-empty poll."""
        if fetched:
            self.note(Polled(self.name, self.now, self._assignment, reads(fetched), self.committed_only))


class CopyReader(SimulatedReader):
    """Reads the committed copies while the copiers run."""

    committed_only = True

    def __init__(self, context: ClientContext, number: int) -> None:
        super().__init__(context, number)
        self.topic = context.copies


class LastReader(SimulatedReader):
    """Reads all committed records at the end of a history."""

    committed_only = True

    def __init__(self, context: ClientContext, number: int) -> None:
        super().__init__(context, number)
        self.topics: tuple[str, ...] = (context.topic, context.copies)

    async def work(self, cluster: ClusterClient) -> None:
        partitions = [
            TopicPartition(topic, index) for topic in self.topics for index in range(self.context.partitions)
        ]
        async with Consumer(cluster, ConsumerOptions(committed_only=True)) as consumer:
            ends = await consumer.offsets(partitions, LATEST)
            self.assign(consumer, dict.fromkeys(partitions, 0))
            while any(consumer.positions[partition] < ends[partition] for partition in partitions):
                self.note_poll(await self._poll(consumer))
        for partition in partitions:
            self.note(ReadBack(self.name, self.now, *partition, ends[partition], committed_only=True))


def reads(fetched: list[Fetched]) -> tuple[Read, ...]:
    """Convert a poll's result to one `Read` per record."""
    return tuple(
        Read(
            part.partition.topic,
            part.partition.partition,
            record.offset,
            record_of(record.value, record.key or b""),
        )
        for part in fetched
        for record in part.records
    )
