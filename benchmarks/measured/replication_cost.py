"""CPU of small records with three replicas, over their CPU with one replica.

Three nodes have both roles. Topics with one and with three replicas get the same load in turns: 1,000 single
records a second to one partition, then values of 100 bytes to 100 partitions at full speed. The CPU is that
of all nodes. Each figure is the median of the rounds.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping, Sequence

from benchmarks import clients, loads
from benchmarks.bench import Bench, node_pids
from benchmarks.clients import Load
from benchmarks.figures import Figure, compared

BOUND = 4.0
REPLICAS = (3, 1)
PARTITIONS = 100


async def measure(bench: Bench) -> Sequence[Figure]:
    """Measure both loads on one cluster."""
    async with bench.combined(3) as cluster:
        arguments = (bench, cluster.plan.bootstrap, node_pids(cluster))
        return [await asyncio.to_thread(_single, *arguments), await asyncio.to_thread(_spread, *arguments)]


def _single(bench: Bench, bootstrap: str, pids: Mapping[str, int]) -> Figure:
    costs: dict[int, list[float]] = {replicas: [] for replicas in REPLICAS}
    with contextlib.ExitStack() as stack:
        senders = {}
        for replicas in REPLICAS:
            topic = f"single-{replicas}"
            clients.create_topic(bootstrap, topic, 1, replicas)
            senders[replicas] = stack.enter_context(loads.single_records(clients.quiet(bootstrap), topic))
            senders[replicas](0.5, loads.SINGLE_RATE)
        for _ in range(bench.rounds(5, 1)):
            for replicas, send in senders.items():
                with bench.metered(f"single records {replicas}", pids) as measured:
                    taken = send(2, loads.SINGLE_RATE)
                costs[replicas].append(measured.total_cpu / len(taken) * 1e6)
    name = f"{loads.SINGLE_RATE:,} single records/s: CPU with 3 replicas"
    return compared(name, "CPU-µs a record", costs[3], "one replica", costs[1], BOUND)


def _spread(bench: Bench, bootstrap: str, pids: Mapping[str, int]) -> Figure:
    load = Load(bench.rounds(1_000_000, 400_000), 100)
    costs: dict[int, list[float]] = {replicas: [] for replicas in REPLICAS}
    for replicas in REPLICAS:
        clients.create_topic(bootstrap, f"spread-{replicas}", PARTITIONS, replicas)
        clients.produce(bootstrap, f"spread-{replicas}", Load(50_000, 100), PARTITIONS)
    for _ in range(bench.rounds(5, 1)):
        for replicas in REPLICAS:
            with bench.metered(f"spread records {replicas}", pids) as measured:
                clients.produce(bootstrap, f"spread-{replicas}", load, PARTITIONS)
            costs[replicas].append(measured.total_cpu / load.gigabytes)
    name = f"100 B values over {PARTITIONS} partitions: CPU with 3 replicas"
    return compared(name, "CPU-s/GB", costs[3], "one replica", costs[1], BOUND)
