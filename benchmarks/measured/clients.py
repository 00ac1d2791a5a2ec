"""The SDK beside aiokafka, kafka-python and confluent-kafka: records per CPU second, latency, import time.

Each library runs in a fresh process, against one broker. The libraries take turns, and the
median of five rounds counts; aiokafka and kafka-python join three of them. All consumers read the same
records, which confluent-kafka wrote, and access each value. Latency is the median time until a lone record is
acknowledged and read. Rates count the CPU time of all threads of the client, because the broker shares the
cores. The notes give the SDK's rate by the clock too.

Three comparisons show the SDK's weaker sides: sending one by one, reading one by one, and
confluent-kafka's latency with a flush after each record.
"""

import asyncio
import json
import sys
from collections.abc import Mapping, Sequence
from itertools import product
from statistics import median
from typing import NamedTuple

import kraft
from benchmarks.bench import Bench
from benchmarks.clients import ClientFailedError
from benchmarks.figures import Figure, Other, spread_of
from benchmarks.libraries.work import Cost

OTHERS = ("aiokafka", "kafka-python", "confluent-kafka")
TIMEOUT = 120.0

DIVISORS = {"confluent-kafka": 1, "kraft": 1, "aiokafka": 8, "kafka-python": 25}
"""Slower libraries get a fraction of the records. confluent-kafka comes first, because all read its topic."""


class Load(NamedTuple):
    """`records` values of these `sizes`. With several `partitions`, each record has a key of its own."""

    name: str
    sizes: Sequence[int]
    records: int
    partitions: int = 1


LOADS = (
    Load("50 to 150 B, keys on 100 partitions", range(50, 151), 200_000, 100),
    Load("50 to 150 B, 1 partition", range(50, 151), 200_000),
    Load("1 KiB, 1 partition", [1024], 80_000),
)
ECHOES = Load("latency", [100], 50)

WORKS = {
    "produce": "produce",
    "consume": "consume",
    "produce_singly": "produce one by one",
    "produce_blocking": "produce one by one, blocking,",
    "iterate": "consume one by one",
}

Costs = dict[str, dict[str, list[Cost]]]
"""The cost of a record in each round, by work and library."""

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
    costs: dict[str, Costs] = {load.name: {} for load in (*LOADS, ECHOES)}
    for number in range(bench.rounds(5, 1)):
        bench.say(f"round {number + 1}")
        libraries = [name for name, divisor in DIVISORS.items() if divisor == 1 or number % 2 == 0]
        async with bench.cluster(1, 1) as cluster:
            for load, library in product((*LOADS, ECHOES), libraries):
                for work, cost in (await _turn(cluster.plan.bootstrap, load, library)).items():
                    costs[load.name].setdefault(work, {}).setdefault(library, []).append(cost)
    echoes = costs[ECHOES.name]
    flushed = {"kraft": echoes["echo"]["kraft"], **echoes["flushed_echo"]}
    return [
        *(_rates(load, work, costs[load.name]) for load in LOADS for work in WORKS),
        _latencies("latency, p50, 1 partition", echoes["echo"]),
        _latencies("latency, p50, 1 partition; confluent-kafka flushes each record", flushed),
        await _imports(bench),
    ]


def _works_of(load: Load, library: str) -> list[str]:
    if load is ECHOES:
        return ["echo", "flushed_echo"] if library == "confluent-kafka" else ["echo"]
    if library == "kraft":
        return ["produce", "iterate", "consume", "produce_singly", "produce_blocking"]
    if library == "confluent-kafka":  # the first reader finds the broker cold, so only its repetition counts
        return ["produce", "consume", "iterate", "consume"]
    return ["produce", "iterate", "consume"]


async def _turn(servers: str, load: Load, library: str) -> dict[str, Cost]:
    """Let one process of a library do all its works."""
    tasks = []
    async with kraft.connect(servers) as k:
        for work in _works_of(load, library):
            writer = "produce.confluent-kafka" if work in ("consume", "iterate") else f"{work}.{library}"
            topic = f"{writer}.{load.sizes[0]}.{load.partitions}"
            await k.topic(topic).create(partitions=load.partitions, exist_ok=True)
            tasks.append(f"{work}:{topic}")
    count = load.records if load is ECHOES else load.records // DIVISORS[library]
    arguments = (library, ",".join(tasks), servers, count, int(load.partitions > 1), *load.sizes)
    printed = await _python("-m", "benchmarks.libraries", *map(str, arguments))
    return {work: Cost(*cost) for work, cost in json.loads(printed).items()}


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


def _median(rounds: Sequence[Cost]) -> Cost:
    return Cost(*map(median, zip(*rounds, strict=True)))


def _rates(load: Load, work: str, all_costs: Costs) -> Figure:
    costs = all_costs[work.partition("_")[0]] | all_costs[work]
    rates = {library: [1 / cost.cpu for cost in rounds] for library, rounds in costs.items()}
    beside = tuple(
        Other(library, median(rates[library]), spread=spread_of(rates[library])) for library in OTHERS
    )
    name = f"{WORKS[work]} {load.name}"
    own = rates["kraft"]
    note = f"{1 / _median(costs['kraft']).wall:,.0f} records/s by the clock"
    return Figure(name, median(own), "records/CPU-s", note=note, beside=beside, spread=spread_of(own))


def _latencies(name: str, costs: Mapping[str, Sequence[Cost]]) -> Figure:
    medians = {library: _median(rounds) for library, rounds in costs.items()}
    ours = medians.pop("kraft")
    beside = tuple(Other(library, cost.wall * 1e3) for library, cost in medians.items())
    return Figure(name, ours.wall * 1e3, "ms", note=f"{ours.cpu * 1e3:.2f} ms of CPU", beside=beside)


async def _imports(bench: Bench) -> Figure:
    seconds = {}
    async with bench.cluster(1, 1) as cluster:
        for library, code in _IMPORTS.items():
            command = ("-c", _TIMED.format(code), cluster.plan.bootstrap)
            seconds[library] = median([float(await _python(*command)) for _ in range(bench.rounds(3, 1))])
    ours = seconds.pop("kraft")
    beside = tuple(Other(library, theirs * 1e3) for library, theirs in seconds.items())
    return Figure(
        "import; the SDK also connects",
        ours * 1e3,
        "ms",
        note="beyond `import asyncio`",
        beside=beside,
    )
