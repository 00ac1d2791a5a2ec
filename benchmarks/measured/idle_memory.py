"""Resident memory of an idle node without security, over the release a9d6281's.

Both nodes have both roles, and run with the same interpreter and libraries. Each has created a topic and
acknowledged a record, as in `startup`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from benchmarks import baseline, clients
from benchmarks.bench import Bench, node_pids
from benchmarks.figures import Figure, ratio
from benchmarks.machine import memory_of

BOUND = 1.0


async def measure(bench: Bench) -> Sequence[Figure]:
    """Start pairs of nodes, and read their memory after some idle seconds."""
    programs = (baseline.program_in(baseline.ROOT), baseline.program())
    async with bench.cluster(1, 1, program=programs[0]):
        pass  # this start may compile modules, which takes memory
    sizes: tuple[list[float], list[float]] = ([], [])
    for _ in range(bench.rounds(3, 1)):
        async with (
            bench.cluster(1, 1, program=programs[0]) as own,
            bench.cluster(1, 1, program=programs[1]) as old,
        ):
            for cluster in (own, old):
                await asyncio.to_thread(clients.create_topic, cluster.plan.bootstrap, "first")
                await asyncio.to_thread(
                    clients.produce, cluster.plan.bootstrap, "first", clients.Load(1, 100)
                )
            await asyncio.sleep(bench.rounds(10, 5))
            for cluster, column in zip((own, old), sizes, strict=True):
                (pid,) = node_pids(cluster).values()
                column.append(memory_of(pid).rss / 1e6)
    return [ratio(f"idle memory, one node, RSS over {baseline.COMMIT}'s", *sizes, "MB", BOUND)]
