"""The SDK beside aiokafka, kafka-python and confluent-kafka: records per second, latency and import time.

Each library runs with its default settings in a fresh process, against one broker and one partition. The
libraries alternate, and each library's best round counts. All consumers read the same records, which
confluent-kafka wrote, and access each value. Latency is the median time until a lone record is acknowledged
and read. The notes give the SDK's CPU time too, which depends less on the machine's load.

Three comparisons have no bound, and show the SDK's weaker sides: reading one by one, values of varying size,
and confluent-kafka's latency with a flush after each record.
"""

from __future__ import annotations

import asyncio
import json
import sys
from collections.abc import Mapping, Sequence

import kraft
from benchmarks.bench import Bench
from benchmarks.clients import ClientFailedError
from benchmarks.figures import Figure, Other, spread_of
from benchmarks.libraries.work import Cost

RATE_BOUNDS = {"aiokafka": 3.0, "kafka-python": 5.0, "confluent-kafka": 0.5}
IMPORT_BOUND = 50.0
"""Milliseconds."""
TIMEOUT = 120.0

DIVISORS = {"kraft": 1, "aiokafka": 3, "kafka-python": 10, "confluent-kafka": 1}
"""Slower libraries get a fraction of the records, so that all runs take a similar time."""

LOADS = (("100 B", [100], 300_000), ("1 KiB", [1024], 100_000), ("50 to 150 B", range(50, 151), 150_000))
"""Names, sizes of values, and numbers of records."""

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
    """Rates for each load, then latency and imports."""
    figures: list[Figure] = []
    for label, sizes, count in LOADS:
        bench.say(f"{label}: up to {count:,} records for each library")
        works = list(WORKS) if len(sizes) == 1 else ["produce", "consume"]
        tasks = [(work, library) for work in works for library in DIVISORS]
        tasks.insert(len(DIVISORS), ("consume", "confluent-kafka"))  # the first reader finds the broker cold
        costs = await _rounds(bench, tasks, count, sizes)
        for work in works:
            is_bounded = work != "iterate" and len(sizes) == 1
            figures.append(_rates(f"{WORKS[work]} {label}", costs[work], is_bounded=is_bounded))
    echoes = [*(("echo", library) for library in DIVISORS), ("flushed_echo", "confluent-kafka")]
    costs = await _rounds(bench, echoes, 300, [100])
    flushed = {"kraft": costs["echo"]["kraft"], **costs["flushed_echo"]}
    return [
        *figures,
        _latencies("latency, p50", costs["echo"], 1.0),
        _latencies("latency, p50; confluent-kafka flushes each record", flushed, None),
        await _imports(bench),
    ]


async def _rounds(
    bench: Bench, tasks: Sequence[tuple[str, str]], count: int, sizes: Sequence[int]
) -> dict[str, dict[str, list[Cost]]]:
    """The cost of a record in each round, by work and library. Each round has a fresh broker."""
    costs: dict[str, dict[str, list[Cost]]] = {work: {} for work, _ in tasks}
    for _ in range(bench.rounds(3, 1)):
        async with bench.cluster(1, 1) as cluster, kraft.connect(cluster.plan.bootstrap) as k:
            for work, library in tasks:
                topic = "produce.confluent-kafka" if work in ("consume", "iterate") else f"{work}.{library}"
                await k.topic(topic).create(partitions=1, exist_ok=True)
                task = (library, work, cluster.plan.bootstrap, topic, count // DIVISORS[library], *sizes)
                cost = Cost(*json.loads(await _python("-m", "benchmarks.libraries", *map(str, task))))
                costs[work].setdefault(library, []).append(cost)
    return costs


async def _python(*arguments: str) -> bytes:
    process = await asyncio.create_subprocess_exec(sys.executable, *arguments, stdout=asyncio.subprocess.PIPE)
    try:
        output, _ = await asyncio.wait_for(process.communicate(), TIMEOUT)
    finally:
        if process.returncode is None:
            process.kill()
    if process.returncode:
        raise ClientFailedError(f"python {' '.join(arguments)} ended with status {process.returncode}")
    return output


def _rates(name: str, costs: Mapping[str, Sequence[Cost]], *, is_bounded: bool) -> Figure:
    rates = {library: [1 / cost.wall for cost in rounds] for library, rounds in costs.items()}
    beside = tuple(
        Other(library, max(rates[library]), bound if is_bounded else None, spread_of(rates[library]))
        for library, bound in RATE_BOUNDS.items()
    )
    own, note = rates["kraft"], f"{min(costs['kraft']).cpu * 1e6:.2f} µs of CPU each"
    return Figure(name, max(own), "records/s", note=note, at_least=True, beside=beside, spread=spread_of(own))


def _latencies(name: str, costs: Mapping[str, Sequence[Cost]], bound: float | None) -> Figure:
    best = {library: min(rounds) for library, rounds in costs.items()}
    ours = best.pop("kraft")
    beside = tuple(Other(library, cost.wall * 1e3, bound) for library, cost in best.items())
    return Figure(name, ours.wall * 1e3, "ms", note=f"{ours.cpu * 1e3:.2f} ms of CPU", beside=beside)


async def _imports(bench: Bench) -> Figure:
    seconds = {}
    async with bench.cluster(1, 1) as cluster:
        for library, code in _IMPORTS.items():
            command = ("-c", _TIMED.format(code), cluster.plan.bootstrap)
            seconds[library] = min([float(await _python(*command)) for _ in range(bench.rounds(10, 3))])
    ours = seconds.pop("kraft")
    beside = tuple(Other(library, theirs * 1e3) for library, theirs in seconds.items())
    return Figure(
        "import; the SDK also connects",
        ours * 1e3,
        "ms",
        IMPORT_BOUND,
        "beyond `import asyncio`",
        beside=beside,
    )
