"""Time until a broker with a new disk is in sync, for a tiered topic and for one of ten times its size.

One controller and three brokers, with a bucket in a folder. The time includes the start of the process.
"""

from __future__ import annotations

import asyncio
import shutil
import time
from collections.abc import Awaitable, Callable, Sequence

from benchmarks import clients
from benchmarks.bench import Bench
from benchmarks.figures import Figure, compared
from kafkawire.apis import ApiKey
from kafkawire.protocol.records.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from kafkawire.versions.offset_positions import EARLIEST_PENDING_UPLOAD
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import LocalCluster

TOPIC = "tiered"
VALUE_SIZE = 100_000
BROKERS = 3
BOUND = 1.5


async def measure(bench: Bench) -> Sequence[Figure]:
    """Replace a follower's disk a few times at each size."""
    few = bench.rounds(1000, 50)
    times, copied, written = [], [], 0
    with bench.directory() as bucket:
        settings = {"object.storage.url": bucket.as_uri(), "backup.interval.ms": "1000"}
        async with (
            bench.cluster(1, BROKERS, settings) as cluster,
            ClusterClient(cluster.plan.bootstrap) as client,
        ):
            bootstrap = cluster.plan.bootstrap
            await asyncio.to_thread(
                clients.create_topic, bootstrap, TOPIC, 1, BROKERS, {"remote.storage.enable": "true"}
            )
            for records in (few, 10 * few):
                load, written = clients.Load(records - written, VALUE_SIZE), records
                await asyncio.to_thread(
                    clients.produce, bootstrap, TOPIC, load, queue_buffering_max_kbytes=65_536
                )
                await _until(lambda: _uploaded_end(client), records)
                trials = [await _replace(cluster, client) for _ in range(bench.rounds(3, 1))]
                times.append([seconds for seconds, _ in trials])
                copied += [size for _, size in trials]
    small, large = (f"{records * VALUE_SIZE / 1e6:,.0f} MB" for records in (few, written))
    return [
        compared(f"a replaced broker is in sync: {large}", "s", times[1], small, times[0], BOUND),
        Figure("records that a replaced broker copies", max(copied) / 1e6, "MB"),
    ]


async def _replace(cluster: LocalCluster, client: ClusterClient) -> tuple[float, int]:
    """The seconds from the start until the ISR is whole, and the bytes of the new replica."""
    leader = (await client.leader(TOPIC, 0)).node_id
    node = next(each for each in cluster.plan.nodes if each.serves and each.node_id != leader)
    (directory,) = cluster.plan.log_dirs(node)

    async def in_sync() -> int:
        return len((await Admin(client).topic(TOPIC)).partitions[0].isr)

    await cluster.processes[node.node_id].kill()
    await _until(in_sync, BROKERS - 1)
    await asyncio.to_thread(shutil.rmtree, directory)
    began = time.perf_counter()
    await cluster.processes[node.node_id].start()
    await _until(in_sync, BROKERS)
    return time.perf_counter() - began, sum(
        each.stat().st_size for each in directory.glob(f"{TOPIC}-0/*.log")
    )


async def _uploaded_end(client: ClusterClient) -> int:
    kind = ListOffsetsRequest.ListOffsetsTopic
    asked = ListOffsetsRequest(
        topics=[kind(TOPIC, [kind.ListOffsetsPartition(timestamp=EARLIEST_PENDING_UPLOAD)])]
    )
    leader = await client.leader(TOPIC, 0)
    response: ListOffsetsResponse = await client.call(leader.node_id, ApiKey.LIST_OFFSETS, asked)
    return response.topics[0].partitions[0].offset


async def _until(look: Callable[[], Awaitable[int]], wanted: int) -> None:
    async with asyncio.timeout(clients.TIMEOUT):
        while await look() != wanted:  # noqa: ASYNC110 - the cluster announces nothing
            await asyncio.sleep(0.02)
