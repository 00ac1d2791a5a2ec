"""A fetch may wait for weeks, but is freed when its client disconnects."""

import asyncio
import cProfile
import gc
import struct
from collections.abc import Awaitable, Callable
from contextlib import closing
from typing import Any

from kafkawire.apis import ApiKey
from kafkawire.fetch import FetchPartition, FetchRequest
from kafkawire.frequent.fetch_client import encode_fetch_request
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import build_batch
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from replication.partition import LocalReplica
from tests.waiting import until

TOPIC = "waited-for"


async def test_a_partition_forgets_an_abandoned_fetch(
    start_nodes: Callable[[int, int], Awaitable[Any]],
) -> None:
    nodes = await start_nodes(1, 1)
    async with ClusterClient(nodes.plan.bootstrap) as client:
        await Admin(client).create_topic(TOPIC, partitions=1, replication_factor=1)
        (partition,) = (
            each for each in gc.get_objects() if isinstance(each, LocalReplica) and each.topic == TOPIC
        )
        wanted = [FetchPartition(TOPIC, 0, -1, 0, -1, -1, 1000)]
        request = FetchRequest(-1, 2**31 - 1, 1, 1000, 0, 0, -1, wanted, [], "")
        _, writer = await asyncio.open_connection("127.0.0.1", nodes.plan.nodes[0].kafka_port)
        writer.write(encode_fetch_request(12, 1, request))
        # A fetch with a zero or negative wait is answered at once.
        for wait in (-1, -(2**31)):
            reader, hasty = await asyncio.open_connection("127.0.0.1", nodes.plan.nodes[0].kafka_port)
            hasty.write(encode_fetch_request(12, 7, request._replace(max_wait_ms=wait)))
            async with asyncio.timeout(10):
                assert struct.unpack(">ii", await reader.readexactly(8))[1] == 7
            hasty.close()
        await until(lambda: len(partition.watchers) == 1)
        writer.close()
        await until(lambda: not partition.watchers)


async def test_an_append_makes_a_waiting_fetch_read_one_partition(
    start_nodes: Callable[[int, int], Awaitable[Any]],
) -> None:
    nodes = await start_nodes(1, 1)
    count = 20
    wanted = [FetchPartition("wide", index, -1, 0, -1, -1, 1000) for index in range(count)]
    batch = build_batch([(0, None, b"value")])
    fetch = FetchRequest(-1, 60_000, count * len(batch), 1 << 20, 0, 0, -1, wanted, [], "")
    async with ClusterClient(nodes.plan.bootstrap) as client, asyncio.timeout(60):
        await Admin(client).create_topic("wide", partitions=count, replication_factor=1)
        await client.refresh(["wide"])
        reader, writer = await asyncio.open_connection("127.0.0.1", nodes.plan.nodes[0].kafka_port)
        with cProfile.Profile() as profile, closing(writer):
            writer.write(encode_fetch_request(12, 1, fetch))
            for index in range(count):
                produce = ProduceRequest(None, 1, 5000, [ProducePartition("wide", index, memoryview(batch))])
                await client.call(1, ApiKey.PRODUCE, produce, 60.0)
            await reader.readexactly(count * len(batch))
    (reads,) = (each.callcount for each in profile.getstats() if each.code is LocalReplica.read.__code__)
    assert reads <= 3 * count, "once at first, once for each append, and once more if the wait was long"
