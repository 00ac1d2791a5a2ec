"""Readers whose broker answers, but is cut from its cluster or refuses heartbeats."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

import kraft
from kraft.client.consuming.offset_lookup import Found
from kraft.testing import simulated
from tests.sdk.reading.steps import Numbers, take

pytestmark = pytest.mark.cluster


async def cut_first_broker(sim: Any, k: kraft.Client) -> tuple[Numbers, int]:
    """Cut off the broker that `k` asks for metadata. Returns a partition that this broker has led."""
    topic, cluster = k.topic("t", value=int, key=str), k.runtime.cluster
    await topic.create(partitions=3)
    for index in range(3):
        await topic.send(0, partition=index)
    first = next(iter(cluster.brokers))
    for other in sim._machines.keys() - {first}:
        sim._streams.cut(first, other)
        sim._streams.cut(other, first)
    await sim.elapse(12)
    return topic, next(each.index for each in cluster.topics["t"].partitions if each.leader == first)


@pytest.mark.parametrize("position", ["end", "offset beyond", "epoch beyond"])
@simulated(histories=1, faults=(), duration=100, timeout=200)
async def test_reader_leaves_a_deposed_leader(sim: Any, position: str) -> None:
    async with kraft.connect("localhost:9092") as k:
        topic, index = await cut_first_broker(sim, k)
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


class GarblingLine:
    """A transport that blanks the group id "sums" in requests while `is_on` has an item."""

    def __init__(self, transport: Any, is_on: list[bool]) -> None:
        self._transport, self._is_on = transport, is_on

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
