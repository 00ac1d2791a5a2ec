"""CPU of one node that serves 2,000 records a second to ten tailing readers, over the release a9d6281's.

A node of each version runs, and the two get the load in turns. The same load with one reader shows the
latency of a lone reader. Each ratio is the median of the rounds.
"""

from __future__ import annotations

import asyncio
import contextlib
import statistics
from collections.abc import Sequence

from benchmarks import baseline, clients, loads
from benchmarks.bench import Bench, node_pids
from benchmarks.figures import Figure, ratio
from kraft.launch.local_cluster import LocalCluster

BOUND = 0.5


async def measure(bench: Bench) -> Sequence[Figure]:
    """Measure a crowd of readers, then a lone reader."""
    async with bench.cluster(1, 1) as own, baseline.cluster(bench, 1, 1) as old:
        costs, waits = await asyncio.to_thread(_rounds, bench, (own, old), loads.READERS)
        _, lone_waits = await asyncio.to_thread(_rounds, bench, (own, old), 1)
    name, over = f"{loads.TAILED_RATE:,} records/s to", f"over {baseline.COMMIT}'s"
    return [
        ratio(
            f"{name} {loads.READERS} tailing readers: CPU {over}", costs[0], costs[1], "% of a core", BOUND
        ),
        ratio(f"{name} {loads.READERS} tailing readers: p50 {over}", waits[0], waits[1], "ms"),
        ratio(f"{name} 1 tailing reader: p50 {over}", lone_waits[0], lone_waits[1], "ms"),
    ]


def _rounds(
    bench: Bench, clusters: Sequence[LocalCluster], readers: int
) -> tuple[list[list[float]], list[list[float]]]:
    """For each cluster and round: the percentage of a core, and the median milliseconds to a reader."""
    costs: list[list[float]] = [[] for _ in clusters]
    waits: list[list[float]] = [[] for _ in clusters]
    with contextlib.ExitStack() as stack:
        senders = []
        for cluster in clusters:
            bootstrap, topic = cluster.plan.bootstrap, f"tailed-by-{readers}"
            clients.create_topic(bootstrap, topic)
            senders.append(
                stack.enter_context(loads.tailed_records(clients.quiet(bootstrap), topic, readers))
            )
            senders[-1](0.3, loads.TAILED_RATE)
        for _ in range(bench.rounds(5, 1)):
            for index, send in enumerate(senders):
                with bench.metered(f"{readers} readers {index}", node_pids(clusters[index])) as measured:
                    taken = send(2 if readers > 1 else 1, loads.TAILED_RATE)
                costs[index].append(measured.total_cpu / len(taken) * loads.TAILED_RATE * 100)
                waits[index].append(statistics.median(taken) * 1000)
    return costs, waits
