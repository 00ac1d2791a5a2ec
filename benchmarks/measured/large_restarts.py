"""Time to stop and to start a cluster with 4,000 and with 40,000 partitions of three replicas.

Three nodes with both roles. Every partition gets a record before each stop, so every log needs a sync. A
start has ended when every partition has acknowledged a record.
"""

from collections.abc import Sequence

from benchmarks.bench import Bench
from benchmarks.figures import Figure
from benchmarks.wide_cluster import NODES, WideCluster

STEPS = ("one node stops", "all nodes stop", "all nodes start and take writes")


async def measure(bench: Bench) -> Sequence[Figure]:
    """Run both sizes."""
    few = bench.rounds(4000, 1000)
    many = bench.rounds(40_000, 2000)
    small = await _restart(bench, few)
    figures = [
        Figure(f"{few:,} partitions: {step}", took, "s") for step, took in zip(STEPS, small, strict=True)
    ]
    with bench.attempt(f"{many:,} partitions"):
        for step, took in zip(STEPS, await _restart(bench, many), strict=True):
            figures.append(Figure(f"{many:,} partitions: {step}", took, "s"))
    return figures


async def _restart(bench: Bench, partitions: int) -> tuple[float, float, float]:
    """The seconds of each of STEPS."""
    async with bench.combined(NODES) as cluster:
        wide = WideCluster(cluster, partitions)
        everyone = tuple(cluster.processes)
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
        f"{partitions:,} partitions: one stops in "
        f"{one_stops:.2f} s, all in {all_stop:.2f} s; ready in {ready:.2f} s, then written in {written:.2f} s"
    )
    return one_stops, all_stop, ready + written
