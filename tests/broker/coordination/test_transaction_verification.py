"""Verification requests to the transaction coordinator, and the state kept for unanswered requests."""

import asyncio
import random
from collections.abc import Callable, Sequence
from types import SimpleNamespace
from typing import Any, cast

import pytest

from coordinator.decision import TransactionOwner
from coordinator.transaction.commands import AddPartitions, VerifyPartitions
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import build_batch
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.broker.transactions.verification import ADD_ATTEMPTS, VERIFY, TransactionVerification
from kraft.server.transport import DEFAULT_LIMITS, CallResult, NodeServer, Peer
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.log import Log
from metadata.image import MetadataImage
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.settings import ReplicationSettings
from tests.produce_requests import OwnHandler, led_partition

NOW_MS = 1_700_000_000_000


async def topic_exists(name: str) -> None:
    """Internal topics need no creation here."""


class Coordinator:
    """Approves every request, if the coordinator is found."""

    leader: int | None = None

    def leader_of(self, _: tuple[str, int]) -> int | None:
        return self.leader

    def confirms_at_once(self, _command: object) -> bool:
        return False

    def partition_for(self, _: str) -> int:
        return 0

    async def verify(self, command: VerifyPartitions) -> Sequence[ErrorCode]:
        return [ErrorCode.NONE for _ in command.partitions]


class OnePartition:
    """The replicas of a broker that has one partition."""

    def __init__(self, partition: LocalReplica) -> None:
        self._partition = partition

    def get(self, topic: str, index: int) -> LocalReplica | None:
        return self._partition if (topic, index) == (self._partition.topic, 0) else None


def produce(sequence: int) -> ProduceRequest:
    batch = build_batch(
        [(NOW_MS, None, b"x")], producer_id=7, producer_epoch=0, base_sequence=sequence, transactional=True
    )
    return ProduceRequest("copier", -1, 5000, [ProducePartition("orders", 0, batch)])


def verifying(coordinator: Coordinator) -> tuple[TransactionVerification, Log]:
    """The verification of a broker that has one partition, and that partition's log."""
    log = Log.open(MemoryStorage(random.Random(1)), "/data/orders-0", LogConfig(), now_ms=NOW_MS)
    partition = LocalReplica("orders", (b"id", 0), log, 1, ReplicationSettings(), PendingWork(lambda: None))
    verification = TransactionVerification(
        1,
        cast(Any, coordinator),
        cast(Any, None),
        cast(Any, OnePartition(partition)),
        coordinator.leader_of,
        MetadataCache(),
        topic_exists,
    )
    return verification, log


def transactional_producer(
    coordinator: Coordinator, *, begins_at_zero: bool = False
) -> Callable[[int], ErrorCode]:
    """Sends the batch of a sequence to a partition that does not know the producer."""
    verification, log = verifying(coordinator)

    def send(sequence: int) -> ErrorCode:
        request = produce(sequence)
        checks = verification.begin_all(request, lambda _: True, begins_at_zero=begins_at_zero)
        refused = asyncio.run(verification.verify("copier", checks))
        try:
            if refused:
                return refused["orders", 0]
            log.append_as_leader(request.partitions[0].records or b"", 1, NOW_MS)
        except KafkaError as error:
            return error.code
        finally:
            verification.release(checks)
        return ErrorCode.NONE

    return send


def test_a_batch_does_not_overtake_one_that_found_no_coordinator() -> None:
    coordinator = Coordinator()
    send = transactional_producer(coordinator)
    assert send(0) is ErrorCode.COORDINATOR_NOT_AVAILABLE
    coordinator.leader = 1
    assert send(1) is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert [send(number) for number in range(3)] == [ErrorCode.NONE] * 3


class Adding:
    """A coordinator that adds every partition and looks up leaders in `leaders`."""

    def __init__(self) -> None:
        self.leaders: dict[tuple[str, int], int] = {}
        self.added: set[tuple[str, int]] = set()

    async def add_partitions(self, command: AddPartitions) -> None:
        self.added |= command.partitions


async def test_a_partition_joins_a_transaction_once_its_coordinator_knows_it() -> None:
    coordinator = Adding()
    metadata = MetadataCache()
    verification = TransactionVerification(
        1,
        cast(Any, coordinator),
        cast(Any, None),
        cast(Any, None),
        coordinator.leaders.get,
        metadata,
        topic_exists,
    )
    check = ["pay", 7, 0, [["new", 0]], True]
    with pytest.raises(KafkaError) as refused:
        await verification.handle(cast(Any, None), check)
    assert refused.value.code is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    assert not coordinator.added

    waiting = asyncio.ensure_future(verification.handle(cast(Any, None), check))
    await asyncio.sleep(0)
    coordinator.leaders["new", 0] = 2
    metadata.publish(MetadataImage())
    assert (await waiting).value == [0]
    assert coordinator.added == {("new", 0)}


def test_the_second_batch_of_a_transaction_that_arrives_first_is_refused() -> None:
    coordinator = Coordinator()
    coordinator.leader = 1
    send = transactional_producer(coordinator, begins_at_zero=True)
    assert send(1) is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert [send(number) for number in range(3)] == [ErrorCode.NONE] * 3
    older = transactional_producer(coordinator)
    assert older(1) is ErrorCode.NONE, "in version 1 the producer's state may have expired"


class Opening:
    """The replicas of a broker that opens the partitions of a new topic one after the other."""

    def __init__(self) -> None:
        self.opened: dict[str, LocalReplica] = {}

    def get(self, topic: str, _: int) -> LocalReplica | None:
        return self.opened.get(topic)


async def test_a_partition_that_opens_during_a_verification_is_verified_next() -> None:
    coordinator = Coordinator()
    replicas = Opening()
    coordinator.leader = 1
    verification = TransactionVerification(
        1,
        cast(Any, coordinator),
        cast(Any, None),
        cast(Any, replicas),
        coordinator.leader_of,
        MetadataCache(),
        topic_exists,
    )
    early = led_partition("early", isr=(1,))
    late = led_partition("late", isr=(1,))
    replicas.opened["early"] = early
    handler = OwnHandler(early, late, verification=verification)
    batch = bytes(produce(0).partitions[0].records or b"")
    parts = (("early", batch), ("late", batch))
    response = handler.send(*parts, transactional_id="copier")
    replicas.opened["late"] = late
    codes = [result.error_code for result in await response.results()]
    assert codes == [ErrorCode.NONE, ErrorCode.NOT_ENOUGH_REPLICAS]
    again = handler.send(parts[1], transactional_id="copier")
    assert [result.error_code for result in await again.results()] == [ErrorCode.NONE]


async def test_a_request_of_several_producers_is_refused() -> None:
    coordinator = Coordinator()
    coordinator.leader = 1
    log = Log.open(MemoryStorage(random.Random(1)), "/data/orders-0", LogConfig(), now_ms=NOW_MS)
    partition = LocalReplica("orders", (b"id", 0), log, 1, ReplicationSettings(), PendingWork(lambda: None))
    verification = TransactionVerification(
        1,
        cast(Any, coordinator),
        cast(Any, None),
        cast(Any, None),
        coordinator.leader_of,
        MetadataCache(),
        topic_exists,
    )
    checks = [verification.begin(partition, TransactionOwner(each, 0)) for each in (7, 8)]
    refused = await verification.verify("copier", [each for each in checks if each])
    assert refused == {("orders", 0): ErrorCode.INVALID_PRODUCER_ID_MAPPING}


async def test_a_long_request_is_verified_in_steps_and_once_for_each_partition() -> None:
    asked: list[tuple[str, int]] = []

    class Recording(Coordinator):
        leader = 1

        async def verify(self, command: VerifyPartitions) -> Sequence[ErrorCode]:
            asked.extend(command.partitions)
            return await super().verify(command)

    coordinator = cast(Any, Recording())
    partition = led_partition("orders", isr=(1,))
    replicas = cast(Any, OnePartition(partition))
    verification = TransactionVerification(
        1, coordinator, cast(Any, None), replicas, coordinator.leader_of, MetadataCache(), topic_exists
    )
    handler = OwnHandler(partition, verification=verification)
    for first in (0, 500):  # the second request finds the transaction open
        parts = [("orders", bytes(produce(first + each).partitions[0].records or b"")) for each in range(500)]
        response = handler.send(*parts, transactional_id="copier")
        assert not partition.log.producers.verifications
        assert {result.error_code for result in await response.results()} == {ErrorCode.NONE}
    assert asked == [("orders", 0)]
    assert partition.log.end_offset == 1000


async def test_thousands_of_verifications_do_not_close_the_link() -> None:
    up = asyncio.Event()
    decided = asyncio.Event()

    async def verify(_link: object, _value: object) -> CallResult:
        await decided.wait()
        return CallResult([0])

    server = NodeServer(2, "cluster", b"secret")
    server.handlers.handle(VERIFY, verify)
    server.handlers.handle("ping", lambda *_: CallResult(None))
    peer = Peer(1, "cluster", b"secret", 2, ("127.0.0.1", await server.start("127.0.0.1", 0)), on_up=up.set)
    peer.start()
    broker_links = cast(Any, SimpleNamespace(peer=lambda _: peer))
    verification = TransactionVerification(
        1, cast(Any, Coordinator()), broker_links, cast(Any, None), lambda _: 2, MetadataCache(), topic_exists
    )
    check = verification.begin(led_partition("orders"), TransactionOwner(7, 0))
    assert check is not None
    try:
        async with asyncio.timeout(60), asyncio.TaskGroup() as clients:
            await up.wait()
            for _ in range(DEFAULT_LIMITS.calls_per_link + 1):
                clients.create_task(verification.verify("copier", [check]))
            await asyncio.sleep(0)
            await peer.call("ping", None, timeout=10)
            decided.set()
        assert await verification.verify("copier", [check]) == {}
    finally:
        await peer.close()
        await server.close()


class CoordinatorWithOlderMetadata:
    """The link to a coordinator that has not yet seen this broker's registration."""

    def peer(self, _broker_id):
        return self

    async def call(self, *_, **__):
        raise KafkaError(ErrorCode.STALE_BROKER_EPOCH)


async def test_a_producer_may_retry_until_the_coordinator_knows_the_broker():
    log = Log.open(MemoryStorage(random.Random(1)), "/data/orders-0", LogConfig(), now_ms=NOW_MS)
    partition = LocalReplica("orders", (b"id", 0), log, 1, ReplicationSettings(), PendingWork(lambda: None))
    verification = TransactionVerification(
        1,
        Coordinator(),
        CoordinatorWithOlderMetadata(),
        OnePartition(partition),
        lambda _: 2,
        MetadataCache(),
        topic_exists,
    )
    checks = verification.begin_all(produce(0), lambda _: True, begins_at_zero=False)
    assert await verification.verify("copier", checks) == {("orders", 0): ErrorCode.NETWORK_EXCEPTION}


class Completing(Coordinator):
    """Refuses to add a partition `busy` times, because the previous transaction is not complete."""

    leader = 1

    def __init__(self, busy: int) -> None:
        self.busy = busy

    async def add_partitions(self, _: AddPartitions) -> None:
        if self.busy:
            self.busy -= 1
            raise KafkaError(ErrorCode.CONCURRENT_TRANSACTIONS)


@pytest.mark.parametrize("busy", [ADD_ATTEMPTS - 1, ADD_ATTEMPTS])
async def test_the_attempts_to_add_a_partition_are_bounded(busy: int) -> None:
    verification, _ = verifying(Completing(busy))
    checks = verification.begin_all(produce(0), lambda _: True, begins_at_zero=True)
    refused = await verification.add("copier", checks)
    assert refused == ({("orders", 0): ErrorCode.CONCURRENT_TRANSACTIONS} if busy == ADD_ATTEMPTS else {})
