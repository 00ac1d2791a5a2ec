"""The client roles, implemented with our own client."""

import asyncio
import random
import time
from collections import deque
from collections.abc import Callable, Coroutine
from typing import Any

from chaos.harness.clients.client_process import Stop
from chaos.harness.clients.journal import NONE, ClientJournal, SentRun
from chaos.harness.clients.kraft_groups import consume_in_group, copy
from chaos.harness.clients.kraft_reading import COMMITTED, connect, options_of, reads_of
from chaos.harness.clients.tasks import ClientRole, Pace, Task, payload, wire_key
from chaos.judge.history import Outcome, encode_value
from chaos.queues import members
from chaos.queues.queue import HARNESS_QUEUE, headers_of
from chaos.queues.tap import TappedCluster, Witness
from chaos.queues.unruly import misbehave
from kafkawire.errors import KafkaError
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.consumer import EARLIEST, LATEST, Consumer, TopicPartition
from kraft.client.producer import IdempotentProducer
from kraft.client.producing.lanes import Acknowledged

FAILURES = (KafkaError, *CONNECTION_FAILURES)


def run(task: Task, journal: ClientJournal, stop: Stop) -> None:
    """Run the task. Raises one of FAILURES."""
    roles: dict[ClientRole, Callable[[Task, ClientJournal, Stop], Coroutine[Any, Any, None]]] = {
        ClientRole.PRODUCE: produce,
        ClientRole.READ: read,
        ClientRole.GROUP: consume_in_group,
        ClientRole.COPY: copy,
        ClientRole.WORK: work,
        ClientRole.READ_BACK: read_back,
    }
    asyncio.run(roles[task.role](task, journal, stop))


async def produce(task: Task, journal: ClientJournal, stop: Stop) -> None:
    """The idempotent producer."""
    pace = Pace(task, time.monotonic())
    pad = payload(task)
    lanes: dict[int, deque[tuple[int, int]]] = {index: deque() for index in range(task.partitions)}

    def acknowledged(news: Acknowledged) -> None:
        offset = news.base_offset
        left = news.count
        pace.unsettled -= news.count
        lane = lanes[news.partition]
        while left:
            first, count = lane.popleft()
            taken = min(count, left)
            journal.settled(first, Outcome.ACKNOWLEDGED, offset, taken)
            offset = NONE if offset == NONE else offset + taken
            left -= taken
            if taken < count:
                lane.appendleft((first + taken, count - taken))
        journal.flush()

    async with (
        connect(task) as cluster,
        IdempotentProducer(cluster, on_acknowledged=acknowledged) as producer,
    ):
        while not (pace.finished or stop.asked):
            burst = pace.next_burst(time.monotonic())
            if burst is None:
                await asyncio.sleep(0.01)
                continue
            partition, key, first, count = burst
            journal.sent(SentRun(task.topic, partition, key, first, count))
            lanes[partition].append((first, count))
            on_wire = wire_key(key)
            for record in range(first, first + count):
                value = encode_value(record, task.name, on_wire, pad)
                headers = headers_of(record) if task.group else None
                await producer.send(task.topic, value, key=on_wire, partition=partition, headers=headers)
        await producer.flush()


async def read(task: Task, journal: ClientJournal, stop: Stop) -> None:
    """A consumer of all partitions, without a group."""
    partitions = [TopicPartition(topic, index) for topic, count in task.topics for index in range(count)]
    async with connect(task) as cluster, Consumer(cluster, COMMITTED) as consumer:
        consumer.assign(await consumer.offsets(partitions, EARLIEST))
        journal.assigned(partitions)
        while not stop.asked:
            journal.polled(reads_of(await consumer.poll()), committed_only=True)


async def read_back(task: Task, journal: ClientJournal, stop: Stop) -> None:
    """Read every partition from its start to its current end."""
    partitions = [TopicPartition(topic, index) for topic, count in task.topics for index in range(count)]
    async with connect(task) as cluster, Consumer(cluster, COMMITTED) as consumer:
        consumer.assign(await consumer.offsets(partitions, EARLIEST))
        ends = await consumer.offsets(partitions, LATEST)
        journal.assigned(partitions)
        left = set(partitions)
        while left and not stop.asked:
            journal.polled(reads_of(await consumer.poll()), committed_only=True)
            for partition in [
                partition for partition in left if consumer.positions[partition] >= ends[partition]
            ]:
                journal.read_back(*partition, consumer.positions[partition])
                left.discard(partition)


async def work(task: Task, journal: ClientJournal, stop: Stop) -> None:
    """A member and two unruly workers. After the stop, a further member drains the queue."""
    witness = Witness(task.name, HARNESS_QUEUE, time.monotonic, journal.queue_event)
    rng = random.Random()
    witness.note(HARNESS_QUEUE.declared(task.name, witness.now()))
    async with TappedCluster(witness, task.bootstrap, options_of(task)) as cluster:
        workers = (members.work, misbehave, misbehave)
        await asyncio.gather(*(worker(cluster, rng, lambda: stop.asked) for worker in workers))
        await members.drain(cluster, rng)
