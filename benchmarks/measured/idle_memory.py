"""Resident memory of idle nodes without security, after a topic has acknowledged a record."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from benchmarks.bench import Bench, node_pids
from benchmarks.figures import Figure
from benchmarks.machine import memory_of
from benchmarks.measured.startup import first_record

MEMORY_BOUND = 70.0
IDLE = 5.0
"""Seconds between the record and the measurement."""


async def measure(bench: Bench) -> Sequence[Figure]:
    """One node with both roles, then three controllers and three brokers."""
    async with bench.cluster(1, 1):
        pass  # this start may compile modules, which takes memory
    figures = []
    for nodes, name in ((1, "one node"), (3, "largest of 6 nodes")):
        async with bench.cluster(nodes, nodes) as cluster:
            await asyncio.to_thread(first_record, cluster.plan.bootstrap, nodes)
            await asyncio.sleep(IDLE)
            sizes = {node: memory_of(pid) for node, pid in node_pids(cluster).items()}
        note = ", ".join(f"{node} {it.rss / 1e6:.0f} (PSS {it.pss / 1e6:.0f})" for node, it in sizes.items())
        largest = max(each.rss for each in sizes.values()) / 1e6
        figures.append(Figure(f"idle memory, {name}, RSS", largest, "MB", MEMORY_BOUND, note))
    return figures
