"""CPU and latency of one node that serves 2,000 records a second to tailing readers.

Ten readers follow the topic, and then one reader. Each figure is the median of the rounds.
"""

from __future__ import annotations

import asyncio
import statistics
from collections.abc import Sequence

from benchmarks import clients, loads
from benchmarks.bench import Bench, node_pids
from benchmarks.figures import Figure
from kraft.launch.local_cluster import LocalCluster


async def measure(bench: Bench) -> Sequence[Figure]:
    """Measure many readers, then a lone reader."""
    async with bench.cluster(1, 1) as cluster:
        many = await asyncio.to_thread(_rounds, bench, cluster, loads.READERS)
        return many + await asyncio.to_thread(_rounds, bench, cluster, 1)


def _rounds(bench: Bench, cluster: LocalCluster, readers: int) -> list[Figure]:
    costs, waits = [], []
    bootstrap, topic = cluster.plan.bootstrap, f"tailed-by-{readers}"
    clients.create_topic(bootstrap, topic)
    with loads.tailed_records(clients.quiet(bootstrap), topic, readers) as send:
        send(0.3, loads.TAILED_RATE)
        for _ in range(bench.rounds(5, 1)):
            with bench.metered(f"{readers} readers", node_pids(cluster)) as measured:
                taken = send(2, loads.TAILED_RATE)
            costs.append(measured.total_cpu / len(taken) * loads.TAILED_RATE * 100)
            waits.append(statistics.median(taken) * 1000)
    name = f"{loads.TAILED_RATE:,} records/s to {readers} tailing reader{'s' * (readers > 1)}"
    return [
        Figure(f"{name}: CPU", statistics.median(costs), "% of a core"),
        Figure(f"{name}: p50", statistics.median(waits), "ms"),
    ]
