"""Whole clusters under quotas, in virtual time."""

import asyncio
import time

import pytest

import kraft
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.protocol.configs.alter_client_quotas import AlterClientQuotasRequest
from kafkawire.protocol.topics.create_partitions import CreatePartitionsRequest
from kafkawire.protocol.topics.create_topics import CreateTopicsRequest
from kafkawire.protocol.topics.delete_topics import DeleteTopicsRequest
from kafkawire.records import build_batch
from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.client.connections import Connection
from kraft.testing import Simulation, simulated

pytestmark = pytest.mark.cluster
RATE = 10_000
VALUE = bytes(1000)
calm = simulated(histories=1, faults=(), brokers=1, timeout=1000, config={"connections.max.idle.ms": 5000})


async def limit(sim: Simulation, client_id: str, **rates: float) -> None:
    entry = AlterClientQuotasRequest.EntryData
    ops = [entry.OpData(key=key, value=rate, remove=False) for key, rate in rates.items()]
    request = AlterClientQuotasRequest([entry([entry.EntityData("client-id", client_id)], ops)], False)
    async with ClusterClient("any:9092") as cluster:
        assert not (await cluster.call_any(ApiKey.ALTER_CLIENT_QUOTAS, request, 10)).entries[0].error_code
    await sim.elapse(0.5)


def produce(connection: Connection, size: int, version: int = 12) -> asyncio.Future:
    batch = build_batch([(time.time_ns() // 10**6, None, bytes(size))])
    request = ProduceRequest(None, -1, 5000, [ProducePartition("t", 0, memoryview(batch))])
    return connection.send(ApiKey.PRODUCE, request, version)


@pytest.mark.parametrize("version", [3, 12])
@calm
async def test_the_response_leaves_at_once_and_the_next_request_waits(sim: Simulation, version: int) -> None:
    """The wait is longer than `connections.max.idle.ms`."""
    await limit(sim, "greedy", producer_byte_rate=RATE)
    async with kraft.connect("any:9092") as k, ClusterClient("any:9092", ClusterOptions("greedy")) as cluster:
        await k.topic("t").create(partitions=1)
        await cluster.refresh()
        connection = await cluster.connection(1)
        began = sim.now
        first = produce(connection, 30 * RATE, version)
        second = produce(connection, 10, version)
        assert 19_900 < (await first).throttle_ms < 20_100
        assert (await k.topic("t").send(b"of another client")).offset == 1
        assert sim.now - began < 1
        assert (await second).results[0].base_offset == 2
        assert 20 <= sim.now - began < 21


@calm
async def test_a_new_connection_for_each_request_does_not_escape(sim: Simulation) -> None:
    await limit(sim, "greedy", producer_byte_rate=RATE)
    async with kraft.connect("any:9092") as k, ClusterClient("any:9092", ClusterOptions("greedy")) as cluster:
        await k.topic("t").create(partitions=1)
        await cluster.refresh()
        began = sim.now
        for number in range(50):
            connection = await cluster.connection(1)
            assert (await produce(connection, 2 * RATE)).results[0].base_offset == number
            connection.close()
        assert 100 - 11 - 3 < sim.now - began < 100


@calm
async def test_the_sdk_sends_and_reads_at_its_quota_without_timeouts(sim: Simulation) -> None:
    """A batch costs more time than the timeout of a request, and a partition waits beyond its timeout."""
    await limit(sim, "greedy", producer_byte_rate=RATE, consumer_byte_rate=RATE)
    short = {"request_timeout_ms": 3000, "delivery_timeout_ms": 10_000, "batch_size": 5 * RATE}
    async with kraft.connect("any:9092", client_id="greedy", **short) as k:
        topic = k.topic("t")
        await topic.create(partitions=4)
        began = sim.now
        sending = asyncio.gather(*(topic.send(VALUE, key=b"%d" % each) for each in range(1000)))
        await sim.elapse(20)
        await k.topic("other").create(partitions=1)
        assert sim.now - began < 22, "lookups do not wait behind throttled records"
        await sending
        assert 80 < sim.now - began < 110
        began = sim.now
        async with topic.read(group="g") as records:
            keys = [int((await anext(records)).key) for _ in range(1000)]
        assert sorted(keys) == list(range(1000))
        assert 70 < sim.now - began < 125


def creation(*partitions: int, first: int = 0, validate_only: bool = False) -> CreateTopicsRequest:
    make = CreateTopicsRequest.CreatableTopic
    topics = [make(f"t{first + at}", count, 1, [], []) for at, count in enumerate(partitions)]
    return CreateTopicsRequest(topics=topics, timeout_ms=5000, validate_only=validate_only)


@simulated(histories=1, faults=(), brokers=2, config={"controller.quota.window.num": 4})
async def test_mutations_have_one_bucket_in_the_cluster(sim: Simulation) -> None:
    refused = ErrorCode.THROTTLING_QUOTA_EXCEEDED
    await limit(sim, "greedy", controller_mutation_rate=1)
    async with ClusterClient("any:9092", ClusterOptions("greedy")) as cluster:
        await cluster.refresh()

        async def ask(key: ApiKey, request: object, version: int | None = None, broker: int = 1) -> tuple:
            connection = await cluster.connection(broker, cluster.new_purpose("test"))
            response = await connection.send(key, request, version)
            (results,) = (
                getattr(response, name)
                for name in ("topics", "results", "responses")
                if hasattr(response, name)
            )
            return [each.error_code for each in results], round(response.throttle_time_ms / 1000)

        create = ApiKey.CREATE_TOPICS
        assert await ask(create, creation(50, 50, validate_only=True)) == ([0, 0], 0)
        invalid = ErrorCode.INVALID_PARTITIONS
        assert await ask(create, creation(3, 0, 11, 1)) == ([0, invalid, 0, refused], 10)
        assert await ask(create, creation(1, first=5), broker=2) == ([refused], 10)
        assert await ask(create, creation(1, first=5, validate_only=True)) == ([0], 0)
        growth = CreatePartitionsRequest([CreatePartitionsRequest.CreatePartitionsTopic("t0", 5, None)], 5000)
        deletion = DeleteTopicsRequest(
            topics=[DeleteTopicsRequest.DeleteTopicState(name="t0")], timeout_ms=5000
        )
        assert await ask(ApiKey.CREATE_PARTITIONS, growth, 3) == ([refused], 10)
        assert await ask(ApiKey.DELETE_TOPICS, deletion, 5) == ([refused], 10)
        assert await ask(create, creation(1, first=5), 5) == ([0], 11)
        assert await ask(ApiKey.CREATE_PARTITIONS, growth, 2) == ([0], 13)
        assert await ask(ApiKey.DELETE_TOPICS, deletion, 4) == ([0], 18)
    began = sim.now
    await sim.elapse(8)
    async with kraft.connect("any:9092", client_id="greedy") as k:
        await k.topic("patient").create(partitions=1)
    assert 17 < sim.now - began < 19


@simulated(
    histories=3, duration=20, faults={"node-crash", "node-pause", "network-split", "silent-connection"}
)
async def test_throttled_clients_lose_and_repeat_nothing_under_faults(sim: Simulation) -> None:
    await limit(sim, "greedy", producer_byte_rate=500, consumer_byte_rate=500)
    seen: set[int] = set()

    async def member() -> None:
        async with (
            kraft.connect("any:9092", client_id="greedy") as k,
            k.topic("t").read(group="g") as records,
        ):
            async for record in records:
                seen.add(int(record.value))

    async with kraft.connect("any:9092", client_id="greedy") as k:
        topic = k.topic("t")
        await topic.create(partitions=1)
        sim.service(member)
        began = sim.now
        for first in range(0, 40, 4):
            await asyncio.gather(*(topic.send(b"%500d" % each) for each in range(first, first + 4)))
        assert sim.now - began > 10
        await sim.until(lambda: len(seen) == 40)
        await sim.settle(quiet=1)
        assert [int(each) for each in await sim.values(topic)] == list(range(40))
