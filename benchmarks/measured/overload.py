"""Three nodes with default timeouts are saturated by thousands of producers, and then one node is killed.

Each producer has a connection to each node, and keeps five requests in flight there, as Java's producer does
when it has a backlog. A request has one record of 100 bytes for each of the node's 16 partitions.
"""

import asyncio
import contextlib
import functools
import resource
import signal
import statistics
import time
from collections import Counter
from collections.abc import AsyncIterator, Sequence
from typing import Any

from benchmarks import clients
from benchmarks.bench import Bench, node_pids, plan_combined
from benchmarks.figures import Figure
from benchmarks.holds.metered_node import PROGRAM, PassReports
from benchmarks.parts.wire import Wire
from kafkawire.apis import ApiKey
from kafkawire.frequent.produce_client import decode_produce_response, encode_produce_request
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.protocol.cluster.metadata import MetadataRequest
from kafkawire.records import build_batch
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import HOST, LocalCluster

TOPIC = "crowded"
PARTITIONS = 48
IN_FLIGHT = 5
VERSION = 9
FEW = 10
MANY = 1000
MOST = 3000
TIMEOUT = 120


class Crowd:
    """The producers, and the error codes of their batches."""

    def __init__(self, cluster: LocalCluster) -> None:
        self.ports = {node.node_id: node.kafka_port for node in cluster.plan.nodes}
        self.codes = Counter[int]()

    @contextlib.asynccontextmanager
    async def producing(self, count: int) -> AsyncIterator[None]:
        """All producers begin at the same moment. At the end, they wait for their last responses."""
        batch = memoryview(build_batch([(round(time.time() * 1000), b"k", bytes(100))]))
        with Wire(HOST, self.ports[1]) as wire:
            partitions = partitions_of(wire)
        stopping = asyncio.Event()
        producers = []
        for node_id, port in self.ports.items():
            led = [
                ProducePartition(TOPIC, each.partition_index, batch)
                for each in partitions
                if each.leader_id == node_id
            ]
            request = encode_produce_request(VERSION, 1, ProduceRequest(None, -1, 30_000, led), "crowd")
            for _ in range(count):
                streams = await asyncio.open_connection(HOST, port)
                producers.append(functools.partial(self._produce, *streams, request, stopping))
        async with asyncio.TaskGroup() as group:
            for producer in producers:
                group.create_task(producer())
            yield
            stopping.set()

    async def _produce(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        request: bytes,
        stopping: asyncio.Event,
    ) -> None:
        writer.write(request * IN_FLIGHT)
        awaited = IN_FLIGHT
        try:
            while awaited:
                response = await reader.readexactly(int.from_bytes(await reader.readexactly(4)))
                results = decode_produce_response(VERSION, memoryview(response)).results
                self.codes.update([result.error_code for result in results])
                if stopping.is_set():
                    awaited -= 1
                else:
                    writer.write(request)
        except ConnectionError, asyncio.IncompleteReadError:
            self.codes[-1] += awaited
        finally:
            writer.close()


def partitions_of(wire: Wire) -> list[Any]:
    """The topic's partitions, as a broker describes them."""
    request = MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name=TOPIC)])
    return wire.call(ApiKey.METADATA, VERSION, request).topics[0].partitions


async def measure(bench: Bench) -> Sequence[Figure]:
    """Run the loads one after the other, and then the kill."""
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    with bench.directory() as directory:
        plan = plan_combined(3, directory)
        async with (
            LocalCluster(plan, {}, lambda _: PROGRAM) as cluster,
            ClusterClient(plan.bootstrap) as client,
        ):
            await cluster.start()
            configs = {"min.insync.replicas": "2"}
            await asyncio.to_thread(clients.create_topic, plan.bootstrap, TOPIC, PARTITIONS, 3, configs)
            admin = Admin(client, TIMEOUT)
            return [
                *await _saturate(bench, cluster, admin),
                *await _goodput(bench, cluster),
                *await _kill(cluster, admin),
            ]


async def _saturate(bench: Bench, cluster: LocalCluster, admin: Admin) -> list[Figure]:
    async def epochs() -> tuple[int, int]:
        with Wire(HOST, cluster.plan.nodes[0].kafka_port) as wire:
            leader_epochs = sum(partition.leader_epoch for partition in partitions_of(wire))
        return leader_epochs, (await admin.quorum()).epoch

    figures = []
    passes = [PassReports(process.log_path) for process in cluster.processes.values()]
    for count in (MANY, MOST):
        crowd = Crowd(cluster)
        name = f"{count:,} saturating producers"
        leader_epochs, term = await epochs()
        for reports in passes:
            reports.longest()
        async with crowd.producing(count):
            await asyncio.sleep(bench.rounds(60 if count == MANY else 20, 10))
        later_leader_epochs, later_term = await epochs()
        figures += [
            Figure(f"{name}: leader changes", later_leader_epochs - leader_epochs, ""),
            Figure(f"{name}: new terms", later_term - term, ""),
            Figure(f"{name}: refused batches", crowd.codes.total() - crowd.codes[0], ""),
            Figure(f"{name}: longest pass", max(reports.longest() for reports in passes), "ms of CPU"),
        ]
    return figures


async def _goodput(bench: Bench, cluster: LocalCluster) -> list[Figure]:
    """Few and many producers take turns, since a machine's speed drifts. Connecting is not measured."""
    goodput: dict[int, list[float]] = {FEW: [], MANY: []}
    for count in (FEW, MANY) * bench.rounds(3, 1):
        crowd = Crowd(cluster)
        with contextlib.ExitStack() as until_all_are_answered:
            async with crowd.producing(count):
                meter = bench.metered(f"{count} producers", node_pids(cluster))
                measured = until_all_are_answered.enter_context(meter)
                await asyncio.sleep(5)
        goodput[count].append(crowd.codes[0] / measured.total_cpu)
    ratio = statistics.median(many / few for few, many in zip(goodput[FEW], goodput[MANY], strict=True))
    return [
        *(
            Figure(
                f"{count:,} saturating producers: goodput", statistics.median(rates), "batches a CPU second"
            )
            for count, rates in goodput.items()
        ),
        Figure(f"goodput of {MANY:,} producers over {FEW}", ratio, "times"),
    ]


async def _kill(cluster: LocalCluster, admin: Admin) -> list[Figure]:
    """Kill the node of the active controller, which is the slowest case."""
    crowd = Crowd(cluster)
    victim = (await admin.quorum()).leader_id
    survivors = crowd.ports.keys() - {victim}

    def kill_and_wait(wire: Wire) -> float:
        partitions_of(wire)
        struck = time.perf_counter()
        cluster.processes[victim].send_signal(signal.SIGKILL)
        while any(partition.leader_id not in survivors for partition in partitions_of(wire)):
            if time.perf_counter() > struck + TIMEOUT:
                raise clients.ClientFailedError("no new leaders were elected")
            time.sleep(0.1)
        return time.perf_counter() - struck

    with Wire(HOST, crowd.ports[min(survivors)]) as wire:
        async with crowd.producing(MANY):
            await asyncio.sleep(5)
            seconds = await asyncio.to_thread(kill_and_wait, wire)
    return [
        Figure(
            f"{MANY:,} saturating producers, a node is killed: time until a client sees the new leaders",
            seconds,
            "s",
        )
    ]
