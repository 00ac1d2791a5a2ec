"""The client roles, implemented with aiokafka."""

import asyncio
import functools
import time
from collections.abc import Callable, Coroutine
from typing import Any

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, ConsumerRebalanceListener, TopicPartition
from aiokafka.errors import KafkaError as AiokafkaError

from chaos.harness.clients.client_process import Stop
from chaos.harness.clients.journal import ClientJournal, SentRun
from chaos.harness.clients.logins import login_of
from chaos.harness.clients.tasks import ClientRole, Pace, Task, payload, wire_key
from chaos.judge.history import Outcome, Read, encode_value, record_of

FAILURES = (AiokafkaError, TimeoutError, OSError)

POLL_MS = 200
BATCH = 500
COMMIT_EVERY = 0.5
REQUEST_TIMEOUT_MS = 30_000


def run(task: Task, journal: ClientJournal, stop: Stop) -> None:
    """Run the task. Raises one of FAILURES."""
    roles: dict[ClientRole, Callable[[Task, ClientJournal, Stop], Coroutine[Any, Any, None]]] = {
        ClientRole.PRODUCE: produce,
        ClientRole.READ: read,
        ClientRole.GROUP: consume_in_group,
    }
    asyncio.run(roles[task.role](task, journal, stop))


def _connection(task: Task) -> dict[str, Any]:
    login = login_of(task)
    return {
        "bootstrap_servers": task.bootstrap,
        "client_id": task.name,
        **(login.aiokafka() if login else {}),
    }


async def produce(task: Task, journal: ClientJournal, stop: Stop) -> None:
    """The idempotent producer."""
    producer = AIOKafkaProducer(
        **_connection(task),
        enable_idempotence=True,
        linger_ms=5,
        request_timeout_ms=REQUEST_TIMEOUT_MS,
    )
    pad = payload(task)
    pace = Pace(task, time.monotonic())

    def delivered(record: int, future: asyncio.Future[Any]) -> None:
        pace.unsettled -= 1
        failure = future.exception()
        if failure is None:
            journal.settled(record, Outcome.ACKNOWLEDGED, future.result().offset)
        else:
            journal.settled(record, Outcome.UNKNOWN)
            journal.note(f"record {record}: {failure!r}")

    await producer.start()
    try:
        while not (pace.finished or stop.asked):
            burst = pace.next_burst(time.monotonic())
            if burst is None:
                await asyncio.sleep(0.01)
                journal.flush()
                continue
            partition, key, first, count = burst
            journal.sent(SentRun(task.topic, partition, key, first, count))
            on_wire = wire_key(key)
            for record in range(first, first + count):
                value = encode_value(record, task.name, on_wire, pad)
                future = await producer.send(task.topic, value, key=on_wire, partition=partition)
                future.add_done_callback(functools.partial(delivered, record))
        await producer.flush()
        await asyncio.sleep(0)  # let pending delivery callbacks run
    finally:
        journal.flush()
        await producer.stop()


async def _poll(consumer: AIOKafkaConsumer) -> list[Read]:
    found = await consumer.getmany(timeout_ms=POLL_MS, max_records=BATCH)
    return [
        Read(
            partition.topic, partition.partition, message.offset, record_of(message.value, message.key or b"")
        )
        for partition, messages in found.items()
        for message in messages
    ]


async def read(task: Task, journal: ClientJournal, stop: Stop) -> None:
    """A consumer of all partitions, without a group."""
    consumer = AIOKafkaConsumer(
        **_connection(task),
        isolation_level="read_committed",
        enable_auto_commit=False,
        auto_offset_reset="earliest",
    )
    await consumer.start()
    try:
        partitions = [(topic, index) for topic, count in task.topics for index in range(count)]
        consumer.assign([TopicPartition(*partition) for partition in partitions])
        await consumer.seek_to_beginning()
        journal.assigned(partitions)
        while not stop.asked:
            journal.polled(await _poll(consumer), committed_only=True)
    finally:
        await consumer.stop()


class _Listener(ConsumerRebalanceListener):  # type: ignore[misc]
    """Records the consumer's assignments and discards its uncommitted offsets."""

    def __init__(self, journal: ClientJournal, to_commit: dict[TopicPartition, int]) -> None:
        self._journal = journal
        self._to_commit = to_commit

    async def on_partitions_revoked(self, revoked: Any) -> None:
        """Called by aiokafka."""
        del revoked  # aiokafka rebalances eagerly and revokes all partitions
        self._to_commit.clear()
        self._journal.assigned(())

    async def on_partitions_assigned(self, assigned: Any) -> None:
        """Called by aiokafka."""
        self._to_commit.clear()
        self._journal.assigned((partition.topic, partition.partition) for partition in assigned)


async def consume_in_group(task: Task, journal: ClientJournal, stop: Stop) -> None:
    """A member that commits its position twice a second."""
    consumer = AIOKafkaConsumer(
        **_connection(task),
        group_id=task.group,
        isolation_level="read_committed",
        enable_auto_commit=False,
        auto_offset_reset="earliest",
        session_timeout_ms=6000,
        heartbeat_interval_ms=500,
    )
    to_commit: dict[TopicPartition, int] = {}
    consumer.subscribe([task.topic], listener=_Listener(journal, to_commit))
    await consumer.start()
    last = time.monotonic()
    try:
        while True:
            reads = await _poll(consumer)
            journal.polled(reads, committed_only=True)
            to_commit.update({TopicPartition(r.topic, r.partition): r.offset + 1 for r in reads})
            if to_commit and time.monotonic() >= last + COMMIT_EVERY:
                await _commit(task, consumer, to_commit, journal)
                last = time.monotonic()
            if stop.asked and not reads and not to_commit and await _all_committed(task, consumer, journal):
                break
    finally:
        await consumer.stop()


async def _commit(
    task: Task, consumer: AIOKafkaConsumer, to_commit: dict[TopicPartition, int], journal: ClientJournal
) -> None:
    wanted = dict(to_commit)
    began = time.monotonic()
    to_commit.clear()
    try:
        await consumer.commit(wanted)
        outcome = Outcome.ACKNOWLEDGED
    except (AiokafkaError, TimeoutError) as failure:
        outcome = Outcome.UNKNOWN
        journal.note(f"commit: {failure!r}")
        assigned = consumer.assignment()
        to_commit.update({partition: offset for partition, offset in wanted.items() if partition in assigned})
    for partition, offset in wanted.items():
        journal.committed((task.group, partition.topic, partition.partition), offset, outcome, began)


async def _all_committed(task: Task, consumer: AIOKafkaConsumer, journal: ClientJournal) -> bool:
    partitions = [TopicPartition(task.topic, index) for index in range(task.partitions)]
    try:
        ends = await consumer.end_offsets(partitions)
        done = True
        for partition in partitions:
            began = time.monotonic()
            offset = await consumer.committed(partition)
            journal.fetched(
                (task.group, partition.topic, partition.partition), -1 if offset is None else offset, began
            )
            done &= (offset or 0) >= ends[partition]
    except (AiokafkaError, TimeoutError) as failure:
        journal.note(f"committed: {failure!r}")
        return False
    return done
