"""The brokers' CPU, rate and p99 under common loads: the default install beside a warm Apache Kafka.

benchmarks/README.md describes the loads. Apache Kafka needs Java 25 and Maven.
"""

import asyncio
import itertools
from collections.abc import AsyncIterator, Sequence
from functools import partial

from benchmarks import rivals
from benchmarks.bench import CACHE, Bench
from benchmarks.comparison import cleaning, coordinators, records, steady
from benchmarks.comparison.small_batches import small_batches
from benchmarks.comparison.turns import Workload, in_turns
from benchmarks.comparison.warming import SHORTEST_FOR_SMALL_REQUESTS
from benchmarks.figures import Figure
from interop import apache_kafka

_small_requests = partial(Workload, shortest_warm_up=SHORTEST_FOR_SMALL_REQUESTS)

# Small requests come first. They warm the JVM's code for all requests, which the few large ones would not.
LOADS = {
    "requests": _small_requests("a request for each record", records.request_for_each),
    "commits": _small_requests("commits of ten offsets", coordinators.offset_commits),
    "transactions": _small_requests("small transactions", coordinators.transactions),
    "compacted": Workload("produce to a compacted topic", partial(records.compacted, "none")),
    "lz4": Workload("produce to a compacted topic, lz4", partial(records.compacted, "lz4")),
    "produce": Workload("bulk produce", records.bulk_produce),
    "consume": Workload("bulk consume", records.bulk_consume),
    "beside_bulk": Workload("single records beside bulk", steady.beside_bulk),
    "cleaning": Workload("clean two million keys", cleaning.cleaning),
    "replicas": _small_requests("three replicas, 16 small batches a request", small_batches, nodes=3),
    "reader": _small_requests("three replicas, single records with a reader", steady.one_reader, nodes=3),
}


async def measure(bench: Bench) -> AsyncIterator[Sequence[Figure]]:
    """Run the chosen loads, and yield the figures of each. Raises Unavailable without Java."""
    jars = None if bench.against else await asyncio.to_thread(apache_kafka.download, CACHE)
    other = "the other install" if jars is None else f"Apache Kafka {apache_kafka.version(jars)}"
    chosen = [load for name, load in LOADS.items() if not bench.loads or name in bench.loads]
    for nodes, loads in itertools.groupby(chosen, lambda load: load.nodes):
        run = partial(rivals.running, nodes=nodes, authority=None, properties=cleaning.SETTINGS)
        with bench.attempt(f"clusters of {nodes}"), bench.directory() as directory:
            async with (
                run(directory / "own", jars=None) as own,
                run(directory / "other", jars=jars, python=bench.against) as theirs,
            ):
                for load in loads:
                    with bench.attempt(load.title):
                        yield await asyncio.to_thread(in_turns, bench, load, (own, theirs), other)
