"""A producer's latency beside a reader of records that are not cached: with Apache Kafka, and on a slow disk.

benchmarks/README.md describes the loads. Apache Kafka needs Java 25 and Maven; the slow disk needs FUSE.
"""

import asyncio
import contextlib
import statistics
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from benchmarks import backlog, clients, loads, rivals
from benchmarks.bench import CACHE, Bench
from benchmarks.comparison.warming import warm_up_on
from benchmarks.figures import Figure, Other, percentile
from benchmarks.rivals import Rival
from chaos.harness.power.mounting import refusal
from interop import apache_kafka
from interop.targets import Unavailable

WARM_UP_RATE = 4000
"""The rate of the single records that Kafka takes before it is measured."""


async def measure(bench: Bench) -> Sequence[Figure]:
    """Compare one node of each product, and then run kraft-node on the slow disk."""
    figures: list[Figure] = []
    with bench.attempt("cold reads"), bench.directory() as directory:
        jars = await asyncio.to_thread(apache_kafka.download, CACHE)
        async with (
            rivals.running(directory, 1, None, None) as own,
            rivals.running(directory, 1, None, jars) as theirs,
        ):
            ours, other = await asyncio.to_thread(_in_turns, bench, directory, (own, theirs))
        kafka = f"Apache Kafka {apache_kafka.version(jars)}"
        rows = (("p50", "ms"), ("p99", "ms"), ("the reader", "MB/s"))
        for (name, unit), value, beside in zip(rows, ours, other, strict=True):
            title = f"single records beside a cold reader: {name}"
            others = (Other(kafka, beside),)
            figures.append(Figure(title, value, unit, beside=others))
    with bench.attempt("slow disk"), bench.directory() as directory:
        figures += await asyncio.to_thread(_on_slow_disk, directory)
    return figures


def _in_turns(bench: Bench, directory: Path, pair: Sequence[Rival]) -> list[list[float]]:
    """Each product's medians of p50, p99 and the reader's rate."""
    records = bench.rounds(30_000, 5000)
    rounds: list[list[tuple[float, float, float]]] = [[] for _ in pair]
    with contextlib.ExitStack() as stack:
        senders = []
        for rival in pair:
            backlog.write(rival.bootstrap, records)
            clients.create_topic(rival.bootstrap, "paced")
            senders.append(stack.enter_context(loads.single_records(clients.quiet(rival.bootstrap), "paced")))
        kafka = pair[1]
        warm_up_on(bench, kafka.pids, lambda: senders[1](1, WARM_UP_RATE))
        warm_up_on(bench, kafka.pids, lambda: backlog.beside_reader(kafka.bootstrap, records, senders[1]))
        for _ in range(bench.rounds(3, 1)):
            for rival, send, results in zip(pair, senders, rounds, strict=True):
                backlog.evict(directory)
                kafka.settle()
                with bench.metered(f"{rival.title} cold", rival.pids):
                    taken, rate = backlog.beside_reader(rival.bootstrap, records, send)
                results.append((percentile(taken, 0.5) * 1000, percentile(taken, 0.99) * 1000, rate))
                bench.say("{}: p50 {:.2f} ms, p99 {:.2f} ms, {:.0f} MB/s".format(rival.title, *results[-1]))
    return [[statistics.median(each) for each in zip(*results, strict=True)] for results in rounds]


def _on_slow_disk(directory: Path) -> list[Figure]:
    if (reason := refusal()) is not None:
        raise Unavailable(f"the slow disk {reason}")
    command = [sys.executable, "-m", "benchmarks.slow_disk", str(directory)]
    alone, beside, rate = map(float, subprocess.check_output(command, cwd=backlog.ROOT).split())
    return [
        Figure("10 ms for each read: p99 without a reader", alone * 1000, "ms"),
        Figure("10 ms for each read: p99 beside a cold reader", beside * 1000, "ms"),
        Figure("10 ms for each read: p99 beside the reader, against without", beside / alone, "x"),
        Figure("10 ms for each read: the reader", rate, "MB/s"),
    ]
