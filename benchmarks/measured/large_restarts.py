"""Time to stop and to start a cluster with 4,000 and with 40,000 partitions of three replicas.

Three nodes with both roles. Every partition gets a record before each stop, so every log needs a sync. A
start has ended when every partition has acknowledged a record.
"""

from __future__ import annotations

from collections.abc import Sequence

from benchmarks import baseline
from benchmarks.bench import Bench
from benchmarks.figures import Figure, ratio
from benchmarks.wide_cluster import NODES, WideCluster

STEPS = ("one node stops", "all stop", "all start and take writes")
BOUND = 0.2
GROWTH_BOUND = 10.0


async def measure(bench: Bench) -> Sequence[Figure]:
    """Run this release with both sizes, and a9d6281 with the smaller size."""
    few, many = bench.rounds(4000, 1000), bench.rounds(40_000, 2000)
    old = await _restart(bench, few, baseline.program())
    small, large = await _restart(bench, few), await _restart(bench, many)
    bound, growth = (None, None) if bench.quick else (BOUND, GROWTH_BOUND)
    return [
        *(
            ratio(f"{few:,} partitions: {step}, over {baseline.COMMIT}'s", [own], [other], "s", bound)
            for step, own, other in zip(STEPS, small, old, strict=True)
        ),
        *(
            ratio(f"{many:,} partitions: {step}, over {few:,}", [own], [other], "s", growth)
            for step, own, other in zip(STEPS, large, small, strict=True)
        ),
    ]


async def _restart(bench: Bench, partitions: int, program: Sequence[str] = ()) -> tuple[float, float, float]:
    """The seconds of each of STEPS."""
    async with bench.combined(NODES, program=program) as cluster:
        wide, everyone = WideCluster(cluster, partitions), tuple(cluster.processes)
        await wide.create()
        await wide.write()
        one_stops = await wide.stop(everyone[-1:])
        await wide.start(everyone[-1:])
        await wide.settle()
        await wide.write()
        all_stop = await wide.stop(everyone)
        ready = await wide.start(everyone)
        written = await wide.write()
    bench.say(
        f"{partitions:,} partitions of {baseline.COMMIT if program else 'this release'}: one stops in "
        f"{one_stops:.2f} s, all in {all_stop:.2f} s; ready in {ready:.2f} s, then written in {written:.2f} s"
    )
    return one_stops, all_stop, ready + written
