"""Workers that run the SDK's share member, and the end of a queue's history."""

import asyncio
import contextlib
import random
from collections import deque
from collections.abc import AsyncIterator, Callable

from msgspec.structs import replace

from chaos.judge.history import MISSING, LettersRead, QueueDrained, Read, StartFetched, TaskBegan, record_of
from chaos.queues.queue import DEAD_LETTER_PREFIX, task_of
from chaos.queues.tap import TappedCluster
from kafkawire.apis import CLAIMER_PREFIX, ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.share_groups.describe_share_group_offsets import DescribeShareGroupOffsetsRequest
from kraft.client.consumer import LATEST, Consumer, ConsumerOptions, TopicPartition
from kraft.client.coordinators import Coordinator, CoordinatorType
from kraft.client.sharing.deliveries import Delivery, Outcome
from kraft.client.sharing.member import ShareMember, ShareOptions

POISON_EVERY = 23
"""A record whose number is a multiple of this is never accepted, and so gets a dead letter."""
LONG_TASKS = 0.03
"""Fraction of the tasks that outlast a lock, and need renewals."""
FETCH_WAIT = 1.0
INQUIRY_PAUSE = 1.0
INQUIRY_TIMEOUT = 3.0
CLOSE_TIMEOUT = 3.0
GIVEN_BACK = 0.05
"""Fraction of the deliveries that an ordinary worker gives back."""
SLOTS = 4
PREFETCHED = 8
"""The tasks that a careful worker runs at once, and the further tasks that this worker holds."""


def _is_poison(delivery: Delivery) -> bool:
    return record_of(delivery.value, delivery.key or b"") % POISON_EVERY == 0


def outcome_for(delivery: Delivery, rng: random.Random) -> Outcome:
    """Draw the end of a delivery."""
    if _is_poison(delivery):
        return Outcome.RELEASE
    return rng.choices((Outcome.ACCEPT, Outcome.RELEASE, Outcome.REJECT), (80, 14, 6))[0]


async def work(cluster: TappedCluster, rng: random.Random, is_stopped: Callable[[], bool]) -> None:
    """Take tasks as a member of the group, and watch the start offsets. Raises the member's KafkaError."""
    loop = asyncio.get_running_loop()
    lock = cluster.witness.queue.lock

    def begin(member: ShareMember, delivery: Delivery) -> None:
        outcome = Outcome.GIVE_BACK if rng.random() < GIVEN_BACK else outcome_for(delivery, rng)
        seconds = 1.5 * lock if rng.random() < LONG_TASKS else rng.choice((0.0, 0.02, 0.1))
        loop.call_later(seconds, member.settle, delivery, outcome)

    async with _membership(cluster, rng, rng.choice((4, 20)), begin) as starts:
        while not is_stopped():
            await asyncio.sleep(INQUIRY_PAUSE)
            await starts()


async def work_carefully(cluster: TappedCluster, rng: random.Random, is_stopped: Callable[[], bool]) -> None:
    """Run each task once, as one member after the other. Raises the member's KafkaError."""
    while not is_stopped():
        await _CarefulWorker(cluster, rng).run(rng.expovariate(1 / 8), is_stopped)


class _CarefulWorker:
    """A member that prefetches, begins only held tasks, and accepts them at their start or at their end."""

    def __init__(self, cluster: TappedCluster, rng: random.Random) -> None:
        self._cluster = cluster
        self._rng = rng
        self._accepts_early = rng.random() < 0.5
        self._waiting: deque[Delivery] = deque()
        self._running = 0
        self._is_stopping = False

    async def run(self, seconds: float, is_stopped: Callable[[], bool]) -> None:
        """Work for about `seconds`, then stop gracefully."""
        now = self._cluster.witness.now
        patience = self._cluster.witness.queue.lock
        end = now() + seconds
        async with _membership(self._cluster, self._rng, SLOTS + PREFETCHED, self._take, patience) as starts:
            member = starts.member
            member.options = replace(member.options, ignores_assignment=True)  # as in the SDK and in Celery
            member.on_held.append(lambda: self._begin_tasks(member))
            while self._running or not self._is_stopping:
                await asyncio.sleep(INQUIRY_PAUSE / 4)
                if member.error is not None:
                    raise member.error
                self._is_stopping = is_stopped() or now() >= end
                self._begin_tasks(member)

    def _take(self, member: ShareMember, delivery: Delivery) -> None:
        self._waiting.append(delivery)
        self._begin_tasks(member)

    def _begin_tasks(self, member: ShareMember) -> None:
        client, queue, now, note = self._cluster.witness
        if self._is_stopping:
            member.limit = 0
        for delivery in self._waiting.copy():
            if self._is_stopping or delivery.is_lost:
                self._waiting.remove(delivery)
                member.settle(delivery, Outcome.GIVE_BACK)
            elif delivery.is_held and self._running < SLOTS:
                self._waiting.remove(delivery)
                self._running += 1
                note(TaskBegan(client, now(), queue.group, delivery.partition.partition, delivery.offset))
                if self._accepts_early:
                    member.settle(delivery, Outcome.ACCEPT)
                seconds = 7.0 if self._rng.random() < LONG_TASKS else self._rng.choice((0.0, 0.3, 1.5))
                asyncio.get_running_loop().call_later(seconds, self._end_task, member, delivery)

    def _end_task(self, member: ShareMember, delivery: Delivery) -> None:
        self._running -= 1
        member.settle(delivery, Outcome.ACCEPT)
        self._begin_tasks(member)


async def drain(cluster: TappedCluster, rng: random.Random) -> None:
    """Finish all remaining tasks, then read the dead letters. The producers must have ended."""
    client, queue, now, note = cluster.witness
    partitions = [TopicPartition(queue.topic, index) for index in range(queue.partitions)]
    async with Consumer(cluster, ConsumerOptions(committed_only=False)) as consumer:
        ends = await consumer.offsets(partitions, LATEST)
        async with _membership(cluster, rng, 500, _finish) as starts:
            left = {partition.partition: end for partition, end in ends.items() if end}
            while left:
                await asyncio.sleep(INQUIRY_PAUSE / 4)
                reached = await starts()
                left = {index: end for index, end in left.items() if reached.get(index, -1) < end}
        await _read_dead_letters(cluster, consumer)
    note(QueueDrained(client, now(), queue.group))


def _finish(member: ShareMember, delivery: Delivery) -> None:
    member.settle(delivery, Outcome.REJECT if _is_poison(delivery) else Outcome.ACCEPT)


class _Starts:
    """Asks for the start offsets of a member's group."""

    def __init__(self, cluster: TappedCluster, member: ShareMember) -> None:
        self._witness = cluster.witness
        self.member = member
        self.coordinator = Coordinator(cluster, CoordinatorType.GROUP, cluster.witness.queue.group)

    async def __call__(self) -> dict[int, int]:
        """The start offsets that the coordinator can tell now. Raises the member's KafkaError."""
        if self.member.error is not None:
            raise self.member.error
        client, queue, now, note = self._witness
        group = DescribeShareGroupOffsetsRequest.DescribeShareGroupOffsetsRequestGroup
        topic = group.DescribeShareGroupOffsetsRequestTopic(queue.topic, list(range(queue.partitions)))
        try:
            response = await self.coordinator.ask(
                ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS,
                DescribeShareGroupOffsetsRequest([group(queue.group, [topic])]),
                lambda response: ErrorCode.of(response.groups[0].error_code),
                INQUIRY_TIMEOUT,
            )
        except KafkaError:
            return {}
        parts = [part for described in response.groups[0].topics for part in described.partitions]
        starts = {part.partition_index: part.start_offset for part in parts if not part.error_code}
        for index, offset in starts.items():
            note(StartFetched(client, now(), queue.group, index, offset))
        return starts


@contextlib.asynccontextmanager
async def _membership(
    cluster: TappedCluster,
    rng: random.Random,
    limit: int,
    begin: Callable[[ShareMember, Delivery], None],
    close_timeout: float = CLOSE_TIMEOUT,
) -> AsyncIterator[_Starts]:
    def on_records(deliveries: list[Delivery]) -> None:
        for delivery in deliveries:
            begin(member, delivery)

    queue = cluster.witness.queue
    options = ShareOptions(queue.group, max_wait=FETCH_WAIT)
    member = ShareMember(cluster, options, on_records, lambda *_: None, lambda _: None)
    member_id = f"{CLAIMER_PREFIX}{rng.getrandbits(64):x}"  # a seed repeats no UUID
    member.member_id = member_id
    member._membership.member_id = member_id
    member.subscribe([queue.topic])
    starts = _Starts(cluster, member)
    try:
        await member.start()
        member.limit = limit
        yield starts
    finally:
        starts.coordinator.close()
        await member.close(close_timeout)


async def _read_dead_letters(cluster: TappedCluster, consumer: Consumer) -> None:
    client, queue, now, note = cluster.witness
    partition = TopicPartition(queue.dead_letters, 0)
    end = (await consumer.offsets([partition], LATEST))[partition]
    consumer.assign({partition: 0})
    while consumer.positions[partition] < end:
        reads = []
        counts = []
        for dead_letter in (record for fetched in await consumer.poll() for record in fetched.records):
            facts = {
                name.removeprefix(DEAD_LETTER_PREFIX): (text or b"").decode()
                for name, text in dead_letter.headers
            }
            record = (
                MISSING
                if "record.missing" in facts
                else task_of(dead_letter.key, dead_letter.value, dead_letter.headers)
            )
            reads.append(Read(facts["topic"], int(facts["partition"]), int(facts["offset"]), record))
            counts.append(int(facts["delivery.count"]))
        note(LettersRead(client, now(), queue.group, tuple(reads), tuple(counts)))
