"""Clients whose broker answers, but is disconnected from its cluster or refuses heartbeats."""

import asyncio
from typing import Any

import pytest

import kraft
from kraft.client.consuming.offset_lookup import Found
from kraft.client.coordinators import Coordinator, CoordinatorType
from kraft.testing import simulated
from tests.sdk.reading.steps import Numbers, take

pytestmark = pytest.mark.cluster


async def disconnect(sim: Any, node_id: int) -> None:
    """Disconnect a broker from the other nodes, and wait until the broker is fenced."""
    for other in sim._machines.keys() - {node_id}:
        sim._streams.disconnect(node_id, other)
        sim._streams.disconnect(other, node_id)
    await sim.elapse(12)


async def key_at_first_broker(k: kraft.Client, kind: CoordinatorType) -> tuple[str, int]:
    """Find a key whose coordinator is the broker that `k` asks for metadata. Returns that broker too."""
    for key in "abcdefghijkl":
        coordinator = Coordinator(k.runtime.cluster, kind, key)
        await coordinator.connection()
        if coordinator._node_id == (first := next(iter(k.runtime.cluster.brokers))):
            return key, first
    raise AssertionError("the first broker coordinates no key")


async def disconnect_first_broker(sim: Any, k: kraft.Client) -> tuple[Numbers, int]:
    """Disconnect the broker that `k` asks for metadata. Returns a partition that this broker has led."""
    topic = k.topic("t", value=int, key=str)
    cluster = k.runtime.cluster
    await topic.create(partitions=3)
    for index in range(3):
        await topic.send(0, partition=index)
    first = next(iter(cluster.brokers))
    await disconnect(sim, first)
    return topic, next(each.index for each in cluster.topics["t"].partitions if each.leader == first)


@pytest.mark.parametrize("position", ["end", "offset beyond", "epoch beyond"])
@simulated(histories=1, faults=(), duration=100, timeout=200)
async def test_reader_leaves_a_deposed_leader(sim: Any, position: str) -> None:
    async with kraft.connect("localhost:9092") as k:
        topic, index = await disconnect_first_broker(sim, k)
        healthy = list(k.runtime.cluster.brokers.values())[-1]
        async with kraft.connect(f"{healthy.host}:{healthy.port}") as other:
            await other.topic("t", value=int).send_many([1, 2], partition=index)
            epoch = other.runtime.cluster.topics["t"].partitions[index].leader_epoch
        async with topic.read(partitions=[index]) as records:
            if position == "end":
                assert await take(records, 2) == [0, 1]
            else:  # as after another member's commit
                found = Found(2, epoch if position == "epoch beyond" else -1)
                records._fetcher.add({kraft.TopicPartition("t", index): found})
            assert await take(records, 1) == [2]


@simulated(histories=1, faults=(), duration=100, timeout=200)
async def test_producer_leaves_a_deposed_leader(sim: Any) -> None:
    async with kraft.connect("localhost:9092") as k:
        topic, index = await disconnect_first_broker(sim, k)
        async with asyncio.timeout(8):
            await topic.send(1, partition=index)


@simulated(histories=1, faults=(), duration=100, timeout=200)
async def test_producer_finds_a_topic_that_its_broker_has_missed(sim: Any) -> None:
    async with kraft.connect("localhost:9092", allow_auto_create_topics=False) as k:
        await disconnect_first_broker(sim, k)
        healthy = list(k.runtime.cluster.brokers.values())[-1]
        async with kraft.connect(f"{healthy.host}:{healthy.port}") as other:
            await other.topic("new").create(partitions=1, replicas=2)
        await k.topic("new", value=int).send(1)


@simulated(histories=1, faults=(), duration=100, timeout=200)
async def test_transaction_leaves_a_deposed_coordinator(sim: Any) -> None:
    async with kraft.connect("localhost:9092") as k:
        key, _ = await key_at_first_broker(k, CoordinatorType.TRANSACTION)
    async with kraft.connect("localhost:9092", transactional_id=key) as k:
        topic, index = await disconnect_first_broker(sim, k)
        async with asyncio.timeout(8), k.transaction() as tx:
            await tx.send(topic, 1, partition=index)


@simulated(histories=1, faults=(), duration=100, timeout=200)
async def test_idle_member_leaves_a_deposed_coordinator(sim: Any) -> None:
    async with kraft.connect("localhost:9092") as k:
        group, first = await key_at_first_broker(k, CoordinatorType.GROUP)
        for name in "abcdefghijkl":
            async with kraft.connect("localhost:9092") as other:
                await other.topic(name).create(partitions=1, replicas=1)
                if (await other.runtime.cluster.leader(name, 0)).node_id != first:
                    break
        async with k.topic(name).read(group=group, enable_auto_commit=False) as records:
            await records.assigned()
            await asyncio.gather(disconnect(sim, first), records.poll(30))
            consumer: Any = records._feed.consumer
            assert consumer._membership.coordinator._node_id not in (first, None)


class GarblingLine:
    """A transport that blanks the group id "sums" in requests while `is_on` has an item."""

    def __init__(self, transport: Any, is_on: list[bool]) -> None:
        self._transport = transport
        self._is_on = is_on

    def __getattr__(self, name: str) -> object:
        return getattr(self._transport, name)

    def write(self, frame: bytes) -> None:
        body = bytes(frame[4:]).replace(b"\x05sums", b"\x01") if self._is_on else bytes(frame[4:])
        self._transport.write(len(body).to_bytes(4) + body)


@simulated(histories=1, faults=(), brokers=1)
async def test_unexpected_heartbeat_error_is_raised() -> None:
    is_on: list[bool] = []

    async def dial(make: Any, host: str, port: int) -> None:
        transport, connection = await asyncio.get_running_loop().create_connection(make, host, port)
        connection.connection_made(GarblingLine(transport, is_on))

    k = kraft.connect("localhost:9092")
    k.runtime.cluster._dial = dial
    async with k:
        topic = k.topic("t", value=int)
        await topic.create(partitions=1)
        async with topic.read(group="sums", enable_auto_commit=False) as records:
            await records.assigned()
            is_on.append(True)
            with pytest.raises(kraft.KafkaError, match="heartbeat"):
                await records.poll(5)
            is_on.clear()
            await topic.send(1)
            assert await take(records, 1) == [1]
