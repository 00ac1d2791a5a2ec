"""The SDK beside aiokafka, kafka-python and confluent-kafka: records per second, latency and import time.

Each library runs with its default settings in a fresh process, against one broker and one partition. The
libraries take turns, and each library's best round counts. All consumers read the same records, which
confluent-kafka wrote, and look at each value. Latency is the median time until a lone record is acknowledged
and read. The notes give the client's CPU time too, which depends less on the machine's load.
"""

from __future__ import annotations

import asyncio
import json
import sys
from collections.abc import Iterator, Mapping, Sequence

import kraft
from benchmarks.bench import Bench
from benchmarks.clients import ClientFailedError
from benchmarks.figures import Figure
from benchmarks.libraries.work import Cost

RATE_BOUNDS = {"aiokafka": 3.0, "kafka-python": 5.0, "confluent-kafka": 0.5}
IMPORT_BOUND = 0.05
PATIENCE = 120.0

DIVISORS = {"kraft": 1, "aiokafka": 3, "kafka-python": 10, "confluent-kafka": 1}
"""Slower libraries get a fraction of the records, so that all runs take a similar time."""

WORKS = {"produce": "produce", "consume": "consume", "iterate": "consume one by one"}

_TIMED = "import asyncio, sys, time\nstart = time.perf_counter()\n{}\nprint(time.perf_counter() - start)"
_IMPORTS = {
    "kraft": "import kraft\n"
    "async def main():\n"
    "    async with kraft.connect(sys.argv[1]): pass\n"
    "asyncio.run(main())",
    "aiokafka": "import aiokafka",
    "kafka-python": "import kafka",
    "confluent-kafka": "import confluent_kafka",
}


async def measure(bench: Bench) -> Sequence[Figure]:
    """Rates with values of 100 bytes and of 1 KiB, then latency and imports."""
    figures: list[Figure] = []
    for label, size, count in (("100 B", 100, 300_000), ("1 KiB", 1024, 100_000)):
        bench.say(f"{label}: up to {count:,} records for each library")
        rounds = [await _round(bench, list(WORKS), count, size) for _ in range(bench.rounds(5, 1))]
        for work, name in WORKS.items():
            figures += _rates(f"{name} {label}", _best(rounds, work), bounded=work != "iterate")
    rounds = [await _round(bench, ["echo"], 1000, 100) for _ in range(bench.rounds(5, 1))]
    return [*figures, *_latencies(_best(rounds, "echo")), *await _imports(bench)]


async def _round(bench: Bench, works: Sequence[str], count: int, size: int) -> dict[tuple[str, str], Cost]:
    """The cost of a record by work and library, on a fresh broker."""
    costs = {}
    async with bench.cluster(1, 1) as cluster, kraft.connect(cluster.plan.bootstrap) as k:
        for library in DIVISORS:
            await k.topic(library).create(partitions=1)
        for work in works:
            for library, divisor in DIVISORS.items():
                topic = library if work in ("produce", "echo") else "confluent-kafka"
                task = (library, work, cluster.plan.bootstrap, topic, f"{count // divisor}", f"{size}")
                costs[work, library] = Cost(*json.loads(await _python("-m", "benchmarks.libraries", *task)))
    return costs


async def _python(*arguments: str) -> bytes:
    process = await asyncio.create_subprocess_exec(sys.executable, *arguments, stdout=asyncio.subprocess.PIPE)
    try:
        output, _ = await asyncio.wait_for(process.communicate(), PATIENCE)
    finally:
        if process.returncode is None:
            process.kill()
    if process.returncode:
        raise ClientFailedError(f"python {' '.join(arguments)} ended with status {process.returncode}")
    return output


def _best(rounds: Sequence[Mapping[tuple[str, str], Cost]], work: str) -> dict[str, Cost]:
    return {library: min(each[work, library] for each in rounds) for library in DIVISORS}


def _rates(name: str, costs: Mapping[str, Cost], *, bounded: bool) -> Iterator[Figure]:
    ours = costs["kraft"]
    yield Figure(f"SDK, {name}", 1 / ours.wall, "records/s", note=f"{ours.cpu * 1e6:.2f} µs of CPU each")
    for library, bound in RATE_BOUNDS.items():
        wall, cpu = costs[library]
        note = f"{1e-3 / wall:,.0f}k records/s, {cpu * 1e6:.2f} µs of CPU each"
        least = bound if bounded else None
        yield Figure(f"SDK / {library}, {name}", wall / ours.wall, "times", least, note, at_least=True)


def _latencies(costs: Mapping[str, Cost]) -> Iterator[Figure]:
    ours = costs["kraft"]
    yield Figure("SDK, latency p50", ours.wall * 1e3, "ms", note=f"{ours.cpu * 1e3:.2f} ms of CPU")
    for library in RATE_BOUNDS:
        wall, cpu = costs[library]
        note = f"{wall * 1e3:.2f} ms, {cpu * 1e3:.2f} ms of CPU"
        yield Figure(f"SDK / {library}, latency p50", ours.wall / wall, "times", 1.0, note)


async def _imports(bench: Bench) -> list[Figure]:
    seconds = {}
    async with bench.cluster(1, 1) as cluster:
        for library, code in _IMPORTS.items():
            command = ("-c", _TIMED.format(code), cluster.plan.bootstrap)
            seconds[library] = min([float(await _python(*command)) for _ in range(bench.rounds(10, 3))])
    ours = seconds.pop("kraft")
    return [
        Figure("SDK, import and first connection", ours, "s", IMPORT_BOUND, "beyond `import asyncio`"),
        *(
            Figure(
                f"SDK / {library}, import", ours / theirs, "times", note=f"{theirs:.3f} s without connecting"
            )
            for library, theirs in seconds.items()
        ),
    ]
