"""One node with its default settings, which syncs each record, beside Apache Kafka with `flush.messages=1`.

benchmarks/README.md describes the loads. They need Java 25, Maven and a C compiler.
"""

import asyncio
import subprocess
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from benchmarks import rivals
from benchmarks.bench import CACHE, Bench
from benchmarks.comparison import coordinators, records
from benchmarks.comparison.turns import Workload, in_turns
from benchmarks.comparison.waiting_producers import waiting_producers
from benchmarks.comparison.warming import SHORTEST_FOR_SMALL_REQUESTS
from benchmarks.figures import Figure
from interop import apache_kafka

SLOW_SYNC_SOURCE = Path(records.__file__).with_name("slow_sync.c")

ONE_PRODUCER = Workload("one waiting producer", partial(waiting_producers, producers=1, partitions=1))
CROWD = Workload(
    "20 waiting producers, one partition", partial(waiting_producers, producers=20, partitions=1)
)
BULK = Workload("bulk produce", records.idempotent_bulk)
LOADS = (
    # The first load warms the JVM's code for all requests.
    replace(CROWD, shortest_warm_up=SHORTEST_FOR_SMALL_REQUESTS),
    Workload("20 waiting producers, 30 partitions", partial(waiting_producers, producers=20, partitions=30)),
    Workload("a request for each record", records.idempotent_request_for_each),
    Workload("keys on 100 partitions", records.keys_on_many_partitions),
    ONE_PRODUCER,
    Workload("commits of ten offsets", partial(coordinators.offset_commits, commits=500)),
    Workload("small transactions", partial(coordinators.transactions, count=100)),
    BULK,
)


async def measure(bench: Bench) -> AsyncIterator[Sequence[Figure]]:
    """Yield the rates of each load. Raises Unavailable without Java."""
    jars = await asyncio.to_thread(apache_kafka.download, CACHE)
    async for figures in _compare(bench, jars, "synced", LOADS, kafka_syncs=True):
        yield figures
    async for figures in _compare(bench, jars, "default settings", (LOADS[0], ONE_PRODUCER, BULK)):
        yield figures
    with bench.directory() as directory:
        slow_disk = {"LD_PRELOAD": str(await asyncio.to_thread(_compile_slow_sync, directory))}
        async for figures in _compare(bench, jars, "slow sync", LOADS, kafka_syncs=True, variables=slow_disk):
            yield figures


async def _compare(
    bench: Bench,
    jars: Path,
    label: str,
    loads: Sequence[Workload],
    *,
    kafka_syncs: bool = False,
    variables: Mapping[str, str] | None = None,
) -> AsyncIterator[Sequence[Figure]]:
    kafka = f"Apache Kafka {apache_kafka.version(jars)}"
    run = partial(rivals.running, nodes=1, authority=None, variables=variables)
    with bench.attempt(label), bench.directory() as directory:
        async with (
            run(directory / "own", jars=None, syncs=True) as own,
            run(directory / "other", jars=jars, syncs=kafka_syncs) as theirs,
        ):
            for load in loads:
                labelled = replace(load, title=f"{label}, {load.title}")
                with bench.attempt(labelled.title):
                    figures = await asyncio.to_thread(in_turns, bench, labelled, (own, theirs), kafka)
                    yield [figure for figure in figures if figure.name.endswith(": rate")]


def _compile_slow_sync(directory: Path) -> Path:
    library = directory / "slow_sync.so"
    subprocess.run(["cc", "-std=gnu23", "-shared", "-fPIC", "-o", library, SLOW_SYNC_SOURCE], check=True)
    return library
