"""Throughput of replication over a round trip of 80 ms, over that of plain TCP on the same line.

Three nodes with both roles reach each other through the test kit's delaying proxy. One node leads eight
partitions with three replicas, and a producer next to that node writes values of 1 KiB with acks=all. The
plain connection sends as many bytes through the same proxy, and waits for one byte in reply.
"""

import asyncio
import socket
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic
from msgspec.structs import replace

from benchmarks import clients
from benchmarks.bench import Bench, node_pids, plan_combined
from benchmarks.clients import TIMEOUT, ClientFailedError, Load
from benchmarks.figures import Figure, compared
from kraft.launch.children import reserve_port
from kraft.launch.local_cluster import HOST, LocalCluster, NodePlan
from kraft.testing.network.callers import OUTSIDE
from kraft.testing.network.links import Network, both_ways

ROUND_TRIP = 0.08
PARTITIONS = 8
TOPIC = "far"
_PLAIN_ID = 99
"""The node id under which the proxy knows the plain server."""
_CHUNK = 1 << 20


async def measure(bench: Bench) -> Sequence[Figure]:
    """Measure replication and plain TCP in turns."""
    load = Load(bench.rounds(150_000, 80_000), 1024)
    with bench.directory() as directory, socket.create_server((HOST, 0)) as server:
        plan = plan_combined(3, directory)
        nodes = tuple(replace(node, reached_at=(reserve_port(), node.kafka_port or 0)) for node in plan.nodes)
        plain = NodePlan(_PLAIN_ID, "plain", server.getsockname()[1], None, (reserve_port(), 0))
        proxied = (*(replace(node, kafka_port=None) for node in nodes), plain)  # the producer has no proxy
        async with (
            Network(replace(plan, nodes=proxied), directory / "proxy.log") as network,
            LocalCluster(replace(plan, nodes=nodes)) as cluster,
        ):
            await cluster.start()
            await asyncio.to_thread(_create_topic, plan.bootstrap, plan.brokers)
            ways = both_ways(plan.brokers, plan.brokers) + both_ways([OUTSIDE], [_PLAIN_ID])
            await network.slow(ways, ROUND_TRIP / 2)
            await asyncio.to_thread(clients.produce, plan.bootstrap, TOPIC, Load(8000, 1024), PARTITIONS)
            replicated = []
            plainly = []
            for _ in range(bench.rounds(3, 1)):
                with bench.metered("long line", node_pids(cluster)):
                    took = await asyncio.to_thread(clients.produce, plan.bootstrap, TOPIC, load, PARTITIONS)
                replicated.append(load.gigabytes * 1000 / took)
                took = await asyncio.to_thread(
                    _send, server, plain.public_node_port, load.records * load.size
                )
                plainly.append(load.gigabytes * 1000 / took)
            await asyncio.to_thread(_check_replicas, plan.bootstrap, len(nodes))
    name = f"{PARTITIONS} partitions, round trip of {ROUND_TRIP * 1000:.0f} ms: throughput"
    return [compared(name, "MB/s", replicated, "plain TCP", plainly)]


def _create_topic(bootstrap: str, brokers: list[int]) -> None:
    admin = AdminClient(clients.quiet(bootstrap))
    new = NewTopic(TOPIC, PARTITIONS, replica_assignment=[brokers] * PARTITIONS)
    admin.create_topics([new])[TOPIC].result(timeout=TIMEOUT)


def _check_replicas(bootstrap: str, count: int) -> None:
    """A follower that has left the ISR would not have slowed the producer."""
    partitions = AdminClient(clients.quiet(bootstrap)).list_topics(TOPIC, TIMEOUT).topics[TOPIC].partitions
    if any(len(partition.isrs) < count for partition in partitions.values()):
        raise ClientFailedError("a follower has left the ISR")


def _send(server: socket.socket, port: int, size: int) -> float:
    """The seconds until the server behind `port` has confirmed `size` bytes."""
    with ThreadPoolExecutor(1) as thread, socket.create_connection((HOST, port), TIMEOUT) as client:
        server.settimeout(TIMEOUT)
        receiving = thread.submit(_receive, server.accept()[0], size)
        chunk = memoryview(bytes(_CHUNK))
        started = time.perf_counter()
        for sent in range(0, size, _CHUNK):
            client.sendall(chunk[: size - sent])
        client.recv(1)
        receiving.result()
        return time.perf_counter() - started


def _receive(connection: socket.socket, size: int) -> None:
    buffer = bytearray(_CHUNK)
    with connection:
        while size > 0 and (received := connection.recv_into(buffer)):
            size -= received
        connection.sendall(b"!")
