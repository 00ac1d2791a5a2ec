"""Compares the nodes of two versions: `python -m benchmarks.versions OTHER/.venv/bin/python`.

The speed of a shared machine changes from second to second, which hides small differences between runs.
Each round therefore starts a cluster of each version, and gives both the same load at the same time. A
figure is the median of the rounds' ratios: this version's cost divided by the other version's cost.
"""

import argparse
import asyncio
import contextlib
import statistics
import sys
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Sequence
from functools import partial
from pathlib import Path

from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from benchmarks import clients, loads, machine, request_costs, rivals
from benchmarks.bench import Bench, node_pids
from benchmarks.clients import Load
from benchmarks.figures import Figure, shown, text_table
from benchmarks.warm_pages import warm_pages
from kraft.launch.local_cluster import LocalCluster, plan_cluster

LARGE = Load(250_000, 1024)
SMALL = Load(1_000_000, 100)
REPLICATED = Load(100_000, 1024)
WARM_UP = Load(20_000, 1024)
CREATIONS = 50
WRITTEN = 1_000_000_000
"""Upper bound of the bytes that both clusters of a pair write."""

Sample = Callable[[LocalCluster], float]
"""Puts a load on a cluster, and returns the cost."""


def cpu_per_gigabyte(cluster: LocalCluster, load: Load, work: Callable[[], object]) -> float:
    """CPU seconds of all nodes during `work`, for each gigabyte of the load."""
    meter = machine.CpuMeter(node_pids(cluster))
    work()
    return sum(cpu.total for cpu in meter.read().values()) / load.gigabytes


def produce(topic: str, load: Load, cluster: LocalCluster) -> float:
    """Create a topic with a replica on each broker, and measure the CPU that fills the topic."""
    bootstrap = cluster.plan.bootstrap
    clients.create_topic(bootstrap, topic, replicas=sum(node.serves for node in cluster.plan.nodes))
    return cpu_per_gigabyte(cluster, load, partial(clients.produce, bootstrap, topic, load))


def consume(topic: str, load: Load, cluster: LocalCluster) -> float:
    """Measure the CPU that serves a topic which `produce` has filled."""
    work = partial(clients.consume, cluster.plan.bootstrap, topic, load.records)
    return cpu_per_gigabyte(cluster, load, work)


def acknowledge(topic: str, cluster: LocalCluster) -> float:
    """Measure the median milliseconds until a paced producer's record is acknowledged."""
    with loads.single_records(clients.quiet(cluster.plan.bootstrap), topic) as send:
        return statistics.median(send(1, loads.SINGLE_RATE)) * 1000


def create_topics(cluster: LocalCluster) -> float:
    """Measure the median milliseconds until a topic with one partition is created."""
    admin = AdminClient(clients.quiet(cluster.plan.bootstrap))
    taken = []
    for number in range(CREATIONS):
        name = f"created-{number}"
        started = time.perf_counter()
        admin.create_topics([NewTopic(name, 1, 1)])[name].result(timeout=clients.TIMEOUT)
        taken.append(time.perf_counter() - started)
    return statistics.median(taken) * 1000


SAMPLES: dict[int, dict[str, Sample]] = {
    1: {
        "produce 1 KiB, CPU-s/GB": partial(produce, "large", LARGE),
        "consume 1 KiB, CPU-s/GB": partial(consume, "large", LARGE),
        "produce 100 B, CPU-s/GB": partial(produce, "small", SMALL),
        "consume 100 B, CPU-s/GB": partial(consume, "small", SMALL),
    },
    3: {
        "produce 1 KiB, 3 replicas, CPU-s/GB of all nodes": partial(produce, "large", REPLICATED),
        "1000/s of 100 B, 3 replicas, p50 in ms": partial(acknowledge, "large"),
        "creation of a topic, 3 controllers, p50 in ms": create_topics,
    },
}
"""The samples of a round in their order, by the number of controllers and of brokers."""


@contextlib.asynccontextmanager
async def running(python: str, size: int, directory: Path) -> AsyncIterator[LocalCluster]:
    """Run a warmed-up cluster of the version that is installed for this interpreter."""
    plan = plan_cluster(size, size, directory)
    async with LocalCluster(plan, program=lambda _: (python, "-P", "-m", "kraft")) as cluster:
        await cluster.start()
        await asyncio.to_thread(produce, "warm-up", WARM_UP, cluster)
        # The first consumer makes the broker create `__consumer_offsets`, which is no cost of reading.
        await asyncio.to_thread(consume, "warm-up", WARM_UP, cluster)
        yield cluster


async def costs_of_pair(bench: Bench, pythons: Sequence[str], size: int) -> dict[str, list[float]]:
    """Take each sample from a cluster of each interpreter, and list the costs in the order of `pythons`."""
    with bench.directory() as data, bench.directory() as reserve:
        async with (
            running(pythons[0], size, data / "first") as first,
            running(pythons[1], size, data / "second") as second,
        ):
            with warm_pages(reserve, data, WRITTEN):
                return {
                    name: await asyncio.gather(*(asyncio.to_thread(sample, each) for each in (first, second)))
                    for name, sample in SAMPLES[size].items()
                }


async def costs_of_requests(bench: Bench, pythons: Sequence[str]) -> dict[str, list[list[float]]]:
    """See `request_costs.costs`."""
    with bench.directory() as data:
        async with (
            rivals.running(data / "first", 1, None, None, pythons[0]) as first,
            rivals.running(data / "second", 1, None, None, pythons[1]) as second,
        ):
            return await asyncio.to_thread(request_costs.costs, (first, second))


def compared(name: str, pairs: Sequence[Sequence[float]]) -> Figure:
    """The figure of a sample. Each pair has this version's cost, then the other version's cost."""
    low, median, high = statistics.quantiles([own / other for own, other in pairs], method="inclusive")
    own, other = (shown(statistics.median(costs)) for costs in zip(*pairs, strict=True))
    return Figure(name, median, "x", note=f"quartiles {low:.2f} and {high:.2f}; {own} against {other}")


async def compare(other: str, rounds: int, *, requests_only: bool) -> list[Figure]:
    """Run the rounds. The versions take turns in starting first."""
    bench = Bench(quick=False, parent=None, profiles=None)
    pairs: dict[str, list[list[float]]] = defaultdict(list)
    for number in range(rounds):
        bench.say(f"round {number + 1} of {rounds}")
        order = slice(None, None, -1 if number % 2 else 1)
        pythons = (sys.executable, other)[order]
        for name, turns in (await costs_of_requests(bench, pythons)).items():
            pairs[f"{name}, CPU-µs"] += [costs[order] for costs in turns]
        if not requests_only:
            for size in SAMPLES:
                for name, costs in (await costs_of_pair(bench, pythons, size)).items():
                    pairs[name].append(costs[order])
    return [compared(name, costs) for name, costs in pairs.items()]


def main() -> None:
    """Print the table of ratios."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.versions", description=__doc__)
    parser.add_argument("python", type=Path, help="the interpreter that has the other version installed")
    parser.add_argument("--rounds", type=int, default=10, help="at least 2; default: %(default)s")
    parser.add_argument("--requests", action="store_true", help="only the costs of single requests")
    chosen = parser.parse_args()
    if not chosen.python.is_file():
        parser.error(f"{chosen.python} is not a file")
    if chosen.rounds < 2:
        parser.error("--rounds must be at least 2")
    described = machine.describe()
    figures = asyncio.run(
        compare(str(chosen.python.absolute()), chosen.rounds, requests_only=chosen.requests)
    )
    print(f"\n{text_table(figures)}\n\n{described}")


if __name__ == "__main__":
    main()
