"""The transaction coordinator on its runtime: results are sent only after the commit, and then in full."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Any

import pytest

from coordinator.decision import TransactionOwner
from coordinator.transaction.commands import (
    AddPartitions,
    EndTransaction,
    InitProducer,
    ListFilter,
    TransactionSettings,
)
from coordinator.transaction.marker_queue import Marker
from coordinator.transaction.states import TransactionStatus
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import ControlType
from kraft.server.broker.coordination.runtime import RuntimeContext
from kraft.server.broker.transactions.coordinator import TransactionCoordinator
from metadata.image import TRANSACTION_STATE
from tests.waiting import until

PLACE = ("orders", 0)


class Node:
    """A broker that coordinates one partition with two replicas and observes its markers."""

    def __init__(self, replica: Any, clock: Any) -> None:
        self.replica = replica
        self.sent: asyncio.Queue[tuple[Marker, asyncio.Future[ErrorCode]]] = asyncio.Queue()
        self.failures: list[BaseException] = []
        self.leads = True
        self._ids = iter(range(100, 200))
        context = RuntimeContext(clock, self._led, self.failures.append, commit_timeout=5.0)
        self.coordinator = TransactionCoordinator(
            TransactionSettings, context, lambda: 1, self._next_id, lambda _: 7, self._send, self._caught_up
        )

    def _led(self) -> list[Any]:
        return [self.replica.partition] if self.leads else []

    async def _next_id(self) -> int:
        return next(self._ids)

    async def _caught_up(self) -> None:
        """The metadata have all partitions."""

    async def _send(self, broker: int, markers: Sequence[Marker]) -> Sequence[Sequence[ErrorCode]]:
        assert broker == 7
        replies = []
        for marker in markers:
            reply: asyncio.Future[ErrorCode] = asyncio.get_running_loop().create_future()
            self.sent.put_nowait((marker, reply))
            replies.append(reply)
        return [[await reply] for reply in replies]

    async def committed(self, future: asyncio.Task[Any]) -> Any:
        """The result of `future` after the follower has replicated the write."""
        while not future.done():
            await asyncio.sleep(0)
            self.replica.follow()
        return future.result()

    async def begin(self) -> TransactionOwner:
        """A producer with an open transaction."""
        init = InitProducer("pay", 60_000)
        producer = await self.committed(asyncio.ensure_future(self.coordinator.init_producer(init)))
        assert isinstance(producer, TransactionOwner)
        await self.committed(self.add(producer))
        return producer

    def add(self, producer: TransactionOwner) -> asyncio.Task[None]:
        command = AddPartitions("pay", producer, frozenset({PLACE}))
        return asyncio.ensure_future(self.coordinator.add_partitions(command))

    def end(self, producer: TransactionOwner, kind: ControlType = ControlType.COMMIT) -> asyncio.Task[None]:
        return asyncio.ensure_future(self.coordinator.end(EndTransaction("pay", producer, kind)))

    async def status(self) -> TransactionStatus:
        described = await self.committed(asyncio.ensure_future(self.coordinator.describe("pay")))
        status: TransactionStatus = described.status
        return status


@pytest.fixture
async def node(make_replica: Callable[..., Any], clock: Any) -> AsyncIterator[Node]:
    node = Node(make_replica(TRANSACTION_STATE, replicas=2), clock)
    node.replica.lead()
    node.coordinator.reconcile()
    task = asyncio.create_task(node.coordinator.run())
    yield node
    assert not task.done()
    task.cancel()
    await asyncio.wait([task])
    assert node.failures == []


async def test_markers_leave_only_after_the_outcome_is_committed(node: Node) -> None:
    producer = await node.begin()
    ending = node.end(producer)
    for _ in range(20):
        await asyncio.sleep(0)
    assert node.sent.empty()
    assert not ending.done()
    await node.committed(ending)
    marker, reply = await node.sent.get()
    assert marker == Marker(producer, ControlType.COMMIT, node.replica.epoch, (PLACE,))
    assert await node.status() is TransactionStatus.PREPARE_COMMIT
    reply.set_result(ErrorCode.NONE)
    await until(node.status, lambda status: status is TransactionStatus.COMPLETE_COMMIT)


async def test_markers_leave_though_the_client_has_gone(node: Node) -> None:
    producer = await node.begin()
    ending = node.end(producer)
    await asyncio.sleep(0)
    ending.cancel()
    await asyncio.wait([ending])
    node.replica.follow()
    marker, _ = await node.sent.get()
    assert marker.producer == producer


async def test_markers_leave_though_the_commit_took_too_long_for_the_client(node: Node, clock: Any) -> None:
    producer = await node.begin()
    ending = node.end(producer)
    for _ in range(3):
        await asyncio.sleep(0)
    clock.advance(6)
    node.replica.expire()
    with pytest.raises(KafkaError) as caught:
        await ending
    assert caught.value.code is ErrorCode.COORDINATOR_NOT_AVAILABLE
    assert node.sent.empty()
    node.replica.follow()
    marker, _ = await node.sent.get()
    assert marker.producer == producer


async def test_the_next_leader_sends_the_markers_of_prepared_transactions(node: Node) -> None:
    producer = await node.begin()
    await node.committed(node.end(producer, ControlType.ABORT))
    first, late = await node.sent.get()
    node.replica.lose()
    node.leads = False
    node.coordinator.reconcile()
    with pytest.raises(KafkaError) as caught:
        await node.coordinator.describe("pay")
    assert caught.value.code is ErrorCode.NOT_COORDINATOR
    node.replica.lead()
    node.leads = True
    node.coordinator.reconcile()
    late.set_result(ErrorCode.NONE)
    while node.sent.empty():
        node.replica.follow()
        await asyncio.sleep(0)
    again, _ = await node.sent.get()
    assert again == first._replace(coordinator_epoch=node.replica.epoch)
    assert await node.status() is TransactionStatus.PREPARE_ABORT, "a reply to the old leader is ignored"


async def test_a_successor_is_asked_to_wait_and_the_abort_is_sent(node: Node) -> None:
    producer = await node.begin()
    init = asyncio.ensure_future(node.coordinator.init_producer(InitProducer("pay", 60_000)))
    with pytest.raises(KafkaError) as caught:
        await node.committed(init)
    assert caught.value.code is ErrorCode.CONCURRENT_TRANSACTIONS
    marker, reply = await node.sent.get()
    assert marker.kind is ControlType.ABORT
    assert marker.producer == TransactionOwner(producer.producer_id, producer.producer_epoch + 1)
    reply.set_result(ErrorCode.NONE)
    await until(node.status, lambda status: status is TransactionStatus.COMPLETE_ABORT)
    fresh = asyncio.ensure_future(node.coordinator.init_producer(InitProducer("pay", 60_000)))
    assert await node.committed(fresh) == TransactionOwner(producer.producer_id, producer.producer_epoch + 2)


async def test_a_bug_in_a_retried_request_fails_only_that_request(node: Node, monkeypatch) -> None:
    producer = await node.begin()
    await node.committed(node.end(producer))
    monkeypatch.setattr(node.coordinator, "_await_completion", lambda *_: 1 / 0)
    with pytest.raises(KafkaError) as caught:
        await node.committed(node.add(producer))
    assert caught.value.code is ErrorCode.UNKNOWN_SERVER_ERROR


async def test_a_completed_transaction_gets_no_further_markers(node: Node) -> None:
    """A repeated marker would end the next transaction, which looks the same to the partition."""
    producer = await node.begin()
    await node.committed(node.end(producer))
    _, reply = await node.sent.get()
    (shard,) = node.coordinator._shards.values()
    (over,) = shard.undelivered()
    reply.set_result(ErrorCode.NONE)
    await until(node.status, lambda status: status is TransactionStatus.COMPLETE_COMMIT)
    await node.committed(node.add(producer))
    ending = node.end(producer)
    await asyncio.sleep(0)
    assert shard.undelivered(), "alike, and not committed yet"
    node.coordinator.committed(0, over)
    for _ in range(20):
        await asyncio.sleep(0)
    assert node.sent.empty()
    await node.committed(ending)
    await node.sent.get()


async def test_the_next_transaction_waits_for_the_end_of_the_one_before(node: Node) -> None:
    """The producer got its response when the outcome was decided. A rejection would cause a long backoff."""
    producer = await node.begin()
    await node.committed(node.end(producer))
    _, reply = await node.sent.get()
    adding = node.add(producer)
    for _ in range(20):
        await asyncio.sleep(0)
    assert not adding.done()
    reply.set_result(ErrorCode.NONE)
    await node.committed(adding)
    assert await node.status() is TransactionStatus.ONGOING
    assert not node.coordinator._endings


async def test_a_transaction_whose_predecessor_does_not_end_is_refused(node: Node) -> None:
    producer = await node.begin()
    await node.committed(node.end(producer))
    adding = node.add(producer)
    with pytest.raises(KafkaError) as caught:
        await adding
    assert caught.value.code is ErrorCode.CONCURRENT_TRANSACTIONS
    assert await node.status() is TransactionStatus.PREPARE_COMMIT


async def test_a_waiting_transaction_learns_that_its_coordinator_has_moved(node: Node) -> None:
    producer = await node.begin()
    await node.committed(node.end(producer))
    adding = node.add(producer)
    for _ in range(20):
        await asyncio.sleep(0)
    node.replica.lose()
    node.leads = False
    node.coordinator.reconcile()
    with pytest.raises(KafkaError) as caught:
        await adding
    assert caught.value.code is ErrorCode.NOT_COORDINATOR
    assert not node.coordinator._endings


async def test_a_partition_that_has_just_been_lost_is_left_out_of_the_list(node: Node) -> None:
    """The partition's next coordinator lists its transactions; the other local partitions are unaffected."""
    await node.begin()
    node.replica.lose()
    assert await node.coordinator.listing(ListFilter()) == []


async def test_ids_are_listed_and_described(node: Node) -> None:
    producer = await node.begin()
    (listed,) = await node.coordinator.listing(ListFilter())
    assert (listed.producer_id, listed.status) == (producer.producer_id, TransactionStatus.ONGOING)
    with pytest.raises(KafkaError) as caught:
        await node.coordinator.describe("other")
    assert caught.value.code is ErrorCode.TRANSACTIONAL_ID_NOT_FOUND
