"""Marker delivery to moved, waiting and deleted partitions, and despite unresponsive brokers."""

import asyncio
from collections.abc import AsyncIterator, Sequence

import pytest

from coordinator.decision import TransactionOwner
from coordinator.transaction.commands import Decided
from coordinator.transaction.marker_queue import MAX_PARTITIONS, NO_LEADER, Marker, MarkerQueue
from kafkawire.aliases import PartitionName
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import ControlType
from kraft.server.broker.transactions.marker_delivery import MAX_CALLS, MarkerSender

INDEX = 4


def decided(*partitions: PartitionName, producer: int = 9, epoch: int = 1) -> Decided:
    return Decided("pay", TransactionOwner(producer, 0), ControlType.COMMIT, frozenset(partitions), epoch, 5)


def always(_: int) -> bool:
    return True


class Leaders:
    """Partition leaders according to the metadata."""

    def __init__(self, leaders: dict[PartitionName, int]) -> None:
        self.leaders = leaders

    def __call__(self, partition: PartitionName) -> int | None:
        return self.leaders.get(partition)


A = ("t", 0)
B = ("t", 1)
C = ("u", 0)


@pytest.fixture
def queue() -> MarkerQueue:
    return MarkerQueue()


@pytest.fixture
def leaders() -> Leaders:
    return Leaders({A: 1, B: 2, C: 1})


def test_each_broker_gets_its_partitions_in_one_call(queue: MarkerQueue, leaders: Leaders) -> None:
    queue.add(INDEX, decided(A, B, C))
    queue.add(INDEX, decided(A, producer=10))
    calls = dict(queue.take(leaders, always))
    assert [entry.marker.partitions for entry in calls[1]] == [(A, C), (A,)]
    assert [entry.marker for entry in calls[2]] == [
        Marker(TransactionOwner(9, 0), ControlType.COMMIT, 1, (B,))
    ]
    assert queue.take(leaders, always) == []


def test_a_transaction_completes_with_its_last_marker(queue: MarkerQueue, leaders: Leaders) -> None:
    queue.add(INDEX, decided(A, B))
    (_, (first,)), (_, (second,)) = queue.take(leaders, always)
    queue.on_reply(first, [ErrorCode.NONE])
    assert queue.take_acknowledged() == []
    queue.on_reply(second, [ErrorCode.NONE])
    (acknowledged,) = queue.take_acknowledged()
    assert (acknowledged.index, acknowledged.decided) == (INDEX, decided(A, B))
    assert len(queue) == 0


def test_a_transaction_without_partitions_completes_at_once(queue: MarkerQueue) -> None:
    queue.add(INDEX, decided())
    assert [each.decided for each in queue.take_acknowledged()] == [decided()]


def test_a_delivery_in_progress_is_not_started_again(queue: MarkerQueue, leaders: Leaders) -> None:
    queue.add(INDEX, decided(A))
    assert len(queue.take(leaders, always)) == 1
    queue.add(INDEX, decided(A))
    assert queue.take(leaders, always) == []


@pytest.mark.parametrize(
    "code",
    [
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.NOT_ENOUGH_REPLICAS,
        ErrorCode.REQUEST_TIMED_OUT,
        ErrorCode.KAFKA_STORAGE_ERROR,
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode.NOT_COORDINATOR,
    ],
)
def test_a_moved_partition_gets_its_marker_at_the_new_leader(
    queue: MarkerQueue, leaders: Leaders, code: ErrorCode
) -> None:
    queue.add(INDEX, decided(A, C))
    ((_, (entry,)),) = queue.take(leaders, always)
    queue.on_reply(entry, [code, ErrorCode.NONE])
    leaders.leaders[A] = 3
    ((broker, (again,)),) = queue.take(leaders, always)
    assert (broker, again.marker.partitions) == (3, (A,))
    queue.on_reply(again, [ErrorCode.NONE])
    assert len(queue.take_acknowledged()) == 1


def test_a_call_without_a_reply_is_retried(queue: MarkerQueue, leaders: Leaders) -> None:
    queue.add(INDEX, decided(A))
    ((_, (entry,)),) = queue.take(leaders, always)
    queue.lost(entry)
    assert len(queue.take(leaders, always)) == 1


def test_a_topic_that_is_gone_needs_no_marker(queue: MarkerQueue, leaders: Leaders) -> None:
    queue.add(INDEX, decided(A, B))
    del leaders.leaders[B]
    ((_, (entry,)),) = queue.take(leaders, always)
    queue.on_reply(entry, [ErrorCode.NONE])
    assert queue.take_acknowledged() == [], "it may be too new for these metadata"
    queue.deleted(queue.unknown(), leaders)
    assert len(queue.take_acknowledged()) == 1


def test_a_topic_that_newer_metadata_have_gets_its_marker(queue: MarkerQueue, leaders: Leaders) -> None:
    queue.add(INDEX, decided(A))
    del leaders.leaders[A]
    assert queue.take(leaders, always) == []
    missing = queue.unknown()
    leaders.leaders[A] = 2
    queue.deleted(missing, leaders)
    assert queue.take_acknowledged() == []
    ((broker, (entry,)),) = queue.take(leaders, always)
    assert (broker, entry.marker.partitions) == (2, (A,))


def test_a_partition_without_a_leader_waits_for_one(queue: MarkerQueue, leaders: Leaders) -> None:
    leaders.leaders[A] = NO_LEADER
    queue.add(INDEX, decided(A))
    assert queue.take(leaders, always) == []
    assert queue.waiting
    leaders.leaders[A] = 2
    assert len(queue.take(leaders, always)) == 1


def test_a_coordinator_that_was_deposed_stops(queue: MarkerQueue, leaders: Leaders) -> None:
    queue.add(INDEX, decided(A, B))
    (_, (first,)), (_, (second,)) = queue.take(leaders, always)
    queue.on_reply(first, [ErrorCode.TRANSACTION_COORDINATOR_FENCED])
    queue.lost(second)
    assert not queue.waiting
    assert queue.take_acknowledged() == []
    assert len(queue) == 0


def test_a_partition_with_a_later_epoch_needs_no_marker(queue: MarkerQueue, leaders: Leaders) -> None:
    queue.add(INDEX, decided(A))
    ((_, (entry,)),) = queue.take(leaders, always)
    queue.on_reply(entry, [ErrorCode.INVALID_PRODUCER_EPOCH])
    assert len(queue.take_acknowledged()) == 1


def test_markers_of_an_unloaded_shard_are_dropped(queue: MarkerQueue, leaders: Leaders) -> None:
    queue.add(INDEX, decided(A))
    queue.add(5, decided(B))
    ((_, (entry,)), _) = queue.take(leaders, always)
    queue.forget(INDEX)
    queue.on_reply(entry, [ErrorCode.NONE])
    assert queue.take_acknowledged() == []
    assert len(queue) == 1


def test_a_late_reply_does_not_count_for_the_next_attempt(queue: MarkerQueue, leaders: Leaders) -> None:
    queue.add(INDEX, decided(A, B))
    (_, (old,)), _ = queue.take(leaders, always)
    queue.forget(INDEX)
    queue.add(INDEX, decided(A, B))
    queue.on_reply(old, [ErrorCode.NOT_LEADER_OR_FOLLOWER])
    (_, (new,)), (_, (other,)) = queue.take(leaders, always)
    queue.on_reply(other, [ErrorCode.NONE])
    queue.on_reply(old, [ErrorCode.NONE])
    assert queue.take_acknowledged() == []
    queue.on_reply(new, [ErrorCode.NONE])
    assert len(queue.take_acknowledged()) == 1


def test_a_call_is_bounded(queue: MarkerQueue) -> None:
    many = [("t", index) for index in range(MAX_PARTITIONS + 1)]
    leaders = Leaders(dict.fromkeys(many, 1))
    queue.add(INDEX, decided(*many))
    ((_, (entry,)),) = queue.take(leaders, always)
    assert len(entry.marker.partitions) == MAX_PARTITIONS
    ((_, (rest,)),) = queue.take(leaders, always)
    assert len(rest.marker.partitions) == 1


def test_the_transactions_of_a_call_share_its_bound(queue: MarkerQueue) -> None:
    many = [("t", index) for index in range(MAX_PARTITIONS - 1)]
    for producer in (8, 9):
        queue.add(INDEX, decided(*many, producer=producer))
    ((_, entries),) = queue.take(Leaders(dict.fromkeys(many, 1)), always)
    assert [len(entry.marker.partitions) for entry in entries] == [MAX_PARTITIONS - 1, 1]


# -- the sender -----------------------------------------------------------------------------------


class Brokers:
    """Brokers that respond when the test says so."""

    def __init__(self) -> None:
        self.calls: asyncio.Queue[tuple[int, Sequence[Marker], asyncio.Future[ErrorCode]]] = asyncio.Queue()
        self.acknowledged: asyncio.Queue[Decided] = asyncio.Queue()
        self.asked: asyncio.Queue[asyncio.Future[None]] = asyncio.Queue()

    async def send(self, broker: int, markers: Sequence[Marker]) -> Sequence[Sequence[ErrorCode]]:
        reply: asyncio.Future[ErrorCode] = asyncio.get_running_loop().create_future()
        self.calls.put_nowait((broker, markers, reply))
        code = await reply
        return [[code] * len(marker.partitions) for marker in markers]

    async def catch_up(self) -> None:
        reply: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.asked.put_nowait(reply)
        await reply

    def on_acknowledged(self, _: int, which: Decided) -> None:
        self.acknowledged.put_nowait(which)


@pytest.fixture
def brokers() -> Brokers:
    return Brokers()


@pytest.fixture
async def sender(brokers: Brokers, leaders: Leaders) -> AsyncIterator[MarkerSender]:
    sender = MarkerSender(leaders, brokers.send, brokers.on_acknowledged, brokers.catch_up)
    task = asyncio.create_task(sender.run())
    yield sender
    task.cancel()
    await asyncio.wait([task])


async def test_the_sender_retries_until_all_markers_are_acknowledged(
    sender: MarkerSender, brokers: Brokers
) -> None:
    sender.deliver(INDEX, decided(A))
    _, _, first = await brokers.calls.get()
    first.set_exception(KafkaError(ErrorCode.NETWORK_EXCEPTION))
    _, _, second = await brokers.calls.get()
    second.set_result(ErrorCode.NOT_LEADER_OR_FOLLOWER)
    _, markers, third = await brokers.calls.get()
    assert [marker.partitions for marker in markers] == [(A,)]
    third.set_result(ErrorCode.NONE)
    assert await brokers.acknowledged.get() == decided(A)
    assert len(sender) == 0


async def test_a_partition_that_waits_does_not_hold_back_the_others(
    sender: MarkerSender, brokers: Brokers
) -> None:
    sender.deliver(INDEX, decided(A))
    await brokers.calls.get()
    sender.deliver(INDEX, decided(C, producer=10))
    _, _, second = await brokers.calls.get()
    second.set_result(ErrorCode.NONE)
    assert (await brokers.acknowledged.get()).producer == TransactionOwner(10, 0)


async def test_markers_for_a_busy_broker_are_batched(sender: MarkerSender, brokers: Brokers) -> None:
    busy = []
    for number in range(MAX_CALLS):
        sender.deliver(INDEX, decided(A, producer=number))
        busy.append(await brokers.calls.get())
    for number in range(50):
        sender.deliver(INDEX, decided(A, producer=100 + number))
    sender.deliver(INDEX, decided(B, producer=200))
    broker, _, _ = await brokers.calls.get()
    assert broker == 2, "another broker is not held back"
    busy[0][2].set_result(ErrorCode.NONE)
    broker, markers, _ = await brokers.calls.get()
    assert (broker, len(markers)) == (1, 50)


async def test_a_partition_is_given_up_by_newer_metadata_alone(
    sender: MarkerSender, brokers: Brokers, leaders: Leaders
) -> None:
    leaders.leaders = {}
    sender.deliver(INDEX, decided(A))
    (await brokers.asked.get()).set_exception(KafkaError(ErrorCode.REQUEST_TIMED_OUT))
    asked = await brokers.asked.get()
    assert len(sender) == 1
    leaders.leaders = {A: 1}
    asked.set_result(None)
    _, markers, reply = await brokers.calls.get()
    assert [marker.partitions for marker in markers] == [(A,)]
    reply.set_result(ErrorCode.NONE)
    assert await brokers.acknowledged.get() == decided(A)


async def test_a_partition_that_newer_metadata_lack_is_gone(
    sender: MarkerSender, brokers: Brokers, leaders: Leaders
) -> None:
    leaders.leaders = {}
    sender.deliver(INDEX, decided(A))
    (await brokers.asked.get()).set_result(None)
    assert await brokers.acknowledged.get() == decided(A)
    assert len(sender) == 0


async def test_one_search_for_missing_partitions_runs_at_a_time(
    sender: MarkerSender, brokers: Brokers, leaders: Leaders
) -> None:
    del leaders.leaders[A]
    sender.deliver(INDEX, decided(A))
    await brokers.asked.get()
    sender.deliver(INDEX, decided(B, producer=10))
    _, _, reply = await brokers.calls.get()
    reply.set_result(ErrorCode.NONE)
    await brokers.acknowledged.get()
    assert brokers.asked.empty()
