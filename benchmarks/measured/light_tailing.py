"""Latency of ten tailing readers over that of one reader, on a node with time to spare."""

import asyncio
import contextlib
import statistics
from collections.abc import Sequence

from benchmarks import clients, loads
from benchmarks.bench import Bench, node_pids
from benchmarks.figures import Figure, compared
from kraft.launch.local_cluster import LocalCluster

RATE = 200


async def measure(bench: Bench) -> Sequence[Figure]:
    """Measure a topic with many readers and a topic with one reader, in turns."""
    async with bench.cluster(1, 1) as cluster:
        return await asyncio.to_thread(_rounds, bench, cluster)


def _rounds(bench: Bench, cluster: LocalCluster) -> list[Figure]:
    bootstrap = cluster.plan.bootstrap
    many = loads.READERS
    waits: dict[int, list[float]] = {many: [], 1: []}
    costs: dict[int, list[float]] = {many: [], 1: []}
    with contextlib.ExitStack() as stack:
        sends = {}
        for readers in waits:
            clients.create_topic(bootstrap, topic := f"tailed-by-{readers}")
            sends[readers] = stack.enter_context(
                loads.tailed_records(clients.quiet(bootstrap), topic, readers)
            )
            sends[readers](0.3, RATE)
        for _ in range(bench.rounds(5, 1)):
            for readers, send in sends.items():
                with bench.metered(f"{readers} readers", node_pids(cluster)) as measured:
                    waits[readers].append(statistics.median(send(1, RATE)) * 1000)
                costs[readers].append(measured.total_cpu / measured.seconds * 100)
    name = f"{many} readers of {RATE} records/s"
    return [
        compared(f"{name}: from send to receipt, p50", "ms", waits[many], "one reader", waits[1]),
        compared(f"{name}: CPU", "% of a core", costs[many], "one reader", costs[1]),
    ]
