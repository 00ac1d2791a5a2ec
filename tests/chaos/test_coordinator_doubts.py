"""A coordinator acts neither on state that may be outdated, nor on a date that may be wrong."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial

import pytest

import kraft
from chaos.applications.history import ApplicationHistory
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.frequent.group_traffic import HeartbeatRequest
from kafkawire.frequent.transaction_client import EndTxnRequest
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.client.coordinators import Coordinator, CoordinatorType
from kraft.testing import simulated
from metadata.image import CONSUMER_OFFSETS, TRANSACTION_STATE

pytestmark = pytest.mark.cluster

CONFIG = {
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "offsets.retention.check.interval.ms": 1000,
    "transaction.remove.expired.transaction.cleanup.interval.ms": 1000,
}
KINDS = [
    (CoordinatorType.GROUP, CONSUMER_OFFSETS, ApiKey.HEARTBEAT, HeartbeatRequest("k", 1, "member", None)),
    (CoordinatorType.TRANSACTION, TRANSACTION_STATE, ApiKey.END_TXN, EndTxnRequest("k", 1, 0, True)),
]
"""A coordinator that does not know the member or the producer rejects these requests for good."""
SESSION = 2.0


async def is_rejected(client: ClusterClient, broker_id: int, key: ApiKey, request: object) -> bool:
    code = ErrorCode.of((await client.call(broker_id, key, request, 30.0)).error_code)
    return not code.retriable


async def coordinator_of(
    sim: ApplicationHistory, client: ClusterClient, number: int
) -> tuple[int, Callable[[], Awaitable[bool]]]:
    kind, topic, key, request = KINDS[number]
    while await Coordinator(client, kind, "k")._find() is None:
        await sim.elapse(0.5)
    await sim.elapse(1)
    broker_id = sim.image.topics.by_name[topic].partitions[0].leader
    rejects = partial(is_rejected, client, broker_id, key, request)
    assert await rejects()
    return broker_id, rejects


@simulated(histories=1, faults=set(), duration=0, controllers=1, config=CONFIG)
async def test_a_coordinator_rejects_nothing_while_it_may_have_a_successor(sim: ApplicationHistory) -> None:
    async with ClusterClient("localhost:9092") as client:
        for number in range(len(KINDS)):
            broker_id, rejects = await coordinator_of(sim, client, number)
            process = sim._machines[broker_id].process
            process.broker.hold_back()
            await Admin(client).create_topic(f"news-{number}", partitions=1)
            await sim.elapse(2 * SESSION)
            assert not await rejects(), "the metadata lag, and the controller replies"
            sim.simulator.call_at(sim.simulator.now, process.catch_up)
            await sim.elapse(0.1)
            assert await rejects()

            process.loop.pause()
            await sim.elapse(2 * SESSION)
            late = asyncio.ensure_future(rejects())
            await sim.elapse(0.1)
            process.broker.hold_back()
            process.loop.resume()
            assert not await late, "the broker has paused"
            sim.simulator.call_at(sim.simulator.now, process.catch_up)
            await sim.elapse(2 * SESSION)

        _, rejects = await coordinator_of(sim, client, 1)
        sim._machines[101].process.loop.pause()
        for _ in range(30):
            await sim.elapse(0.2)
            assert await rejects(), "without a controller there is no successor"


@simulated(histories=1, faults=set(), duration=0, controllers=1, config=CONFIG)
async def test_a_coordinator_without_its_lease_misses_no_deleted_topic(sim: ApplicationHistory) -> None:
    async with kraft.connect("localhost:9092") as client:
        topic = client.topic("t", value=int)
        await topic.create(partitions=1)
        await topic.send(1)
        async with topic.read(group="g") as records:
            await anext(records)
            await records.commit()
    process = sim._machines[sim.image.topics.by_name[CONSUMER_OFFSETS].partitions[0].leader].process
    broker = process.broker
    runtime = process.broker.groups.runtime
    assert list(runtime.shard(0).offsets.of("g"))
    lease = broker._liveness.lease
    applied_offset = lease._applied_offset
    lease._applied_offset = lambda: 0  # always behind the controller
    await sim.elapse(2 * SESSION)
    shares = broker.context.shares._coordinator.runtime
    now = runtime._context.clock.monotonic()
    async with ClusterClient("localhost:9092") as cluster:
        await Admin(cluster).delete_topic("t")
    await sim.elapse(SESSION)
    lapsed = [each._context.is_isolated(now) for each in (runtime, shares)]
    lease._applied_offset = applied_offset
    await sim.elapse(SESSION)
    assert (lapsed, list(runtime.shard(0).offsets.of("g"))) == ([True, True], [])


@simulated(histories=1, faults=set(), duration=0, brokers=1, controllers=1, config=CONFIG)
async def test_a_jump_of_the_clock_expires_no_offset_and_no_transactional_id(sim: ApplicationHistory) -> None:
    async with kraft.connect("localhost:9092") as client:
        topic = client.topic("t", value=int)
        await topic.create(partitions=1)
        async with client.transaction() as transaction:
            await transaction.send(topic, 1)
        async with topic.read(group="g") as records:
            await anext(records)
            await records.commit()
    await sim.elapse(2)

    def ends() -> list[int]:
        broker = sim._machines[1].process.broker
        return [each.log.end_offset for each in broker.replicas if each.topic != "t"]

    before = ends()
    machine = sim._machines[1]
    jump_ms = 30 * 86_400_000
    machine.clock.skew_ms = jump_ms
    await sim.elapse(5)
    assert ends() == before
    machine.process.broker._base.directories.expiry.accept(jump_ms)
    await sim.elapse(5)
    assert [after > each for after, each in zip(ends(), before, strict=True)] == [True, True]
