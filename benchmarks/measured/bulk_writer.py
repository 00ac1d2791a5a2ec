"""A steady producer's latency beside a bulk producer that writes more than the kernel lets be dirty.

One node of kraft-node runs, and then one of Apache Kafka, which needs Java 17 and Maven.
"""

from __future__ import annotations

import asyncio
import multiprocessing
import os
import shutil
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

from benchmarks import clients, loads, rivals
from benchmarks.bench import CACHE, Bench
from benchmarks.clients import Load
from benchmarks.figures import Figure, compared, percentile
from benchmarks.rivals import Rival
from interop import apache_kafka
from interop.targets import Unavailable
from logstore.disk.dirty_pages import measure_dirty_pages

OVER_THROTTLE = 1.5
"""The bulk, in multiples of the kernel's throttle. By default the kernel's hard limit is 1.33 times that."""
VALUE = 100_000
PARTITIONS = 8
WARM_UP = 12
"""Seconds in which Kafka takes single records at four times the measured rate."""
P99 = "single records, p99"

Results = dict[tuple[str, str], float]


async def measure(bench: Bench) -> Sequence[Figure]:
    """Measure each product alone. Raises Unavailable without Java, Linux or room on the disk."""
    jars = await asyncio.to_thread(apache_kafka.download, CACHE)
    if not (limits := measure_dirty_pages()):
        raise Unavailable("the kernel does not tell its limit of dirty pages")
    size = min(each.throttle for each in limits) * (0.1 if bench.quick else OVER_THROTTLE)
    load = Load(round(size / VALUE), VALUE)
    own, theirs = await _product(bench, None, load), await _product(bench, jars, load)
    title, kafka = f"beside {load.gigabytes:.1f} GB of bulk", f"Apache Kafka {apache_kafka.version(jars)}"
    return [
        compared(f"{title}: {name}", unit, [value], kafka, [theirs[name, unit]], 1 if name == P99 else None)
        for (name, unit), value in own.items()
    ]


async def _product(bench: Bench, jars: Path | None, load: Load) -> Results:
    with bench.directory() as directory:
        if shutil.disk_usage(directory).free < 2e9 * load.gigabytes:
            raise Unavailable(f"{directory} has no room for {load.gigabytes:.0f} GB")
        async with rivals.running(directory, 1, None, jars) as rival:
            return await asyncio.to_thread(
                _turn, bench, rival, load, bench.rounds(WARM_UP, 1) if jars else 0.5
            )


def _turn(bench: Bench, rival: Rival, load: Load, warm_up: float) -> Results:
    clients.create_topic(rival.bootstrap, "steady")
    clients.create_topic(rival.bootstrap, "bulk", PARTITIONS)
    taken: list[float] = []
    fullest = 0.0
    with (
        ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process,
        loads.single_records(clients.quiet(rival.bootstrap), "steady") as send,
    ):
        process.submit(_bulk, rival.bootstrap, Load(load.records // 20, VALUE)).result()
        send(warm_up, 4 * loads.SINGLE_RATE)
        os.sync()
        rival.settle()
        with bench.metered(rival.title, rival.pids) as measured:
            bulk = process.submit(_bulk, rival.bootstrap, load)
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


def _bulk(bootstrap: str, load: Load) -> float:
    return clients.produce(bootstrap, "bulk", load, PARTITIONS, queue_buffering_max_kbytes=64 * 1024)
