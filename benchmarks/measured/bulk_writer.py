"""A steady producer's latency beside a bulk producer that writes more than the kernel lets be dirty.

One node of kraft-node runs, and then one of Apache Kafka, which needs Java 25 and Maven.
"""

import asyncio
import os
import shutil
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from benchmarks import clients, loads, rivals
from benchmarks.bench import CACHE, Bench
from benchmarks.clients import Load
from benchmarks.comparison.steady import BULK_PARTITIONS, BULK_VALUE, bulk_process, send_during, start_bulk
from benchmarks.comparison.warming import warm_up_on
from benchmarks.figures import Figure, compared, percentile
from benchmarks.rivals import Rival
from interop import apache_kafka
from interop.targets import Unavailable
from logstore.disk.dirty_pages import measure_dirty_pages

OVER_THROTTLE = 1.5
"""The bulk, in multiples of the kernel's throttle. By default the kernel's hard limit is 1.33 times that."""
P99 = "single records, p99"

Results = dict[tuple[str, str], float]


async def measure(bench: Bench) -> Sequence[Figure]:
    """Measure each product alone. Raises Unavailable without Java, Linux or room on the disk."""
    jars = await asyncio.to_thread(apache_kafka.download, CACHE)
    if not (limits := measure_dirty_pages()):
        raise Unavailable("the kernel does not tell its limit of dirty pages")
    size = min(each.throttle for each in limits) * (0.1 if bench.quick else OVER_THROTTLE)
    load = Load(round(size / BULK_VALUE), BULK_VALUE)
    own = await _product(bench, None, load)
    theirs = await _product(bench, jars, load)
    title = f"beside {load.gigabytes:.1f} GB of bulk"
    kafka = f"Apache Kafka {apache_kafka.version(jars)}"
    return [
        compared(f"{title}: {name}", unit, [value], kafka, [theirs[name, unit]])
        for (name, unit), value in own.items()
    ]


async def _product(bench: Bench, jars: Path | None, load: Load) -> Results:
    with bench.directory() as directory:
        if shutil.disk_usage(directory).free < 2e9 * load.gigabytes:
            raise Unavailable(f"{directory} has no room for {load.gigabytes:.0f} GB")
        async with rivals.running(directory, 1, None, jars) as rival:
            return await asyncio.to_thread(_turn, bench, rival, load)


def _turn(bench: Bench, rival: Rival, load: Load) -> Results:
    clients.create_topic(rival.bootstrap, "steady")
    clients.create_topic(rival.bootstrap, "bulk", BULK_PARTITIONS)
    taken: list[float] = []
    fullest = 0.0
    with (
        bulk_process() as process,
        loads.single_records(clients.quiet(rival.bootstrap), "steady") as send,
    ):
        start = partial(start_bulk, process, rival.bootstrap, "bulk", partitions=BULK_PARTITIONS)
        sample = Load(load.records // 20, BULK_VALUE)
        send_during(start(sample), send)
        if rival.is_kafka:
            warm_up_on(bench, rival.pids, lambda: send(1, 4 * loads.SINGLE_RATE))
            warm_up_on(bench, rival.pids, lambda: send_during(start(sample), send))
        os.sync()
        rival.settle()
        with bench.metered(rival.title, rival.pids) as measured:
            bulk = start(load)
            while not bulk.done():
                taken += send(0.5, loads.SINGLE_RATE)
                fullest = max(fullest, *(each.size / each.throttle for each in measure_dirty_pages()))
    return {
        ("single records, p50", "ms"): percentile(taken, 0.5) * 1000,
        (P99, "ms"): percentile(taken, 0.99) * 1000,
        ("the bulk's rate", "MB/s"): load.gigabytes * 1000 / bulk.result(),
        ("CPU", "s/GB"): measured.total_cpu / load.gigabytes,
        ("most dirty pages", "% of the throttle"): fullest * 100,
    }
