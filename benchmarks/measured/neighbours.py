"""A modest client, the victim, alone and beside neighbours that wait or saturate, and beside a frozen disk.

benchmarks/README.md describes the trials. Each has new nodes. Apache Kafka needs Java 25 and Maven.
"""

import asyncio
import contextlib
import itertools
import resource
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import NamedTuple

from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from benchmarks import clients, frozen_disk, rivals
from benchmarks.bench import CACHE, Bench
from benchmarks.figures import Figure, compared, percentile
from benchmarks.rivals import Rival
from chaos.harness.clients.neighbours import (
    OVER_QUOTA,
    QUOTA,
    SATURATING,
    SLOW_UPLOADS,
    STEADY,
    Habit,
    NeighboursPlan,
    neighbours,
    set_quota,
)
from chaos.harness.clients.victim import METADATA, Place, Victim, Waits
from interop import apache_kafka
from kafkawire.apis import ApiKey
from kafkawire.frequent.metadata_client import MetadataRequest
from kafkawire.protocol.cluster.describe_quorum import DescribeQuorumRequest
from kraft.client.cluster import ClusterClient, describe_topics

VICTIM = "victim"
CROWDED = "crowded"
PARTITIONS = 48
WARM_UP = 4.0
ALONE = 8.0
RAMP = 3.0
BESIDE = 12.0
FROZEN = 5.0
"""Seconds. During RAMP, the neighbours work and the victim does not."""
TIMEOUT = 120.0


class Result(NamedTuple):
    """One figure of one product."""

    name: str
    value: float
    unit: str


@dataclass(frozen=True, slots=True)
class Trial:
    """One product's turn: Apache Kafka from `jars`, else kraft-node."""

    bench: Bench
    jars: Path | None

    def crowd(self, full: int) -> int:
        """The number of neighbours."""
        return self.bench.rounds(full, full // 10)

    @contextlib.asynccontextmanager
    async def cluster(self, nodes: int) -> AsyncIterator[tuple[Rival, Path]]:
        """New nodes with default settings, and their directory."""
        with self.bench.directory() as directory:
            async with rivals.running(directory, nodes, None, self.jars) as rival:
                yield rival, directory

    async def watch(self, victim: Victim, seconds: float) -> Waits:
        """The victim's waits. Raises ClientFailedError if one of its requests has failed."""
        async with victim.watch() as waits:
            await asyncio.sleep(seconds / self.bench.rounds(1, 3))
        return _checked(waits)


def _checked(waits: Waits) -> Waits:
    if waits.failures:
        raise clients.ClientFailedError("; ".join(waits.failures))
    return waits


def _ports(rival: Rival) -> dict[int, int]:
    addresses = rival.bootstrap.split(",")
    return {node: int(each.rpartition(":")[2]) for node, each in zip(rival.processes, addresses, strict=True)}


async def _create(rival: Rival, topic: str, replicas: Sequence[Sequence[int]]) -> None:
    """Create a topic, and wait until each partition's first replica serves it."""
    admin = AdminClient(clients.quiet(rival.bootstrap))
    config = {"min.insync.replicas": str(min(2, len(replicas[0])))}
    new = NewTopic(topic, len(replicas), replica_assignment=[list(each) for each in replicas], config=config)
    await asyncio.to_thread(admin.create_topics([new])[topic].result, clients.TIMEOUT)
    async with asyncio.timeout(TIMEOUT), ClusterClient(rival.bootstrap) as client:
        await client.metadata([])
        for node in rival.processes:
            while await _leaders(client, node, topic) != [each[0] for each in replicas]:  # noqa: ASYNC110
                await asyncio.sleep(0.1)
    await asyncio.sleep(1)  # Apache Kafka publishes the leaders before it has opened their logs


async def _leaders(client: ClusterClient, node: int, topic: str) -> list[int]:
    response = await client.call(node, ApiKey.METADATA, MetadataRequest((topic,)), TIMEOUT)
    partitions = [each for found in describe_topics(response) for each in found.partitions]
    return [each.leader for each in sorted(partitions, key=lambda each: each.index)]


async def _warm_victim(trial: Trial, rival: Rival, partition: int = 0) -> Victim:
    victim = Victim(Place(_ports(rival)[1], VICTIM, partition))
    await trial.watch(victim, WARM_UP)
    return victim


def _p99(waits: Waits) -> dict[str, float]:
    return {kind: 1000 * percentile(seconds, 0.99) for kind, seconds in waits.seconds.items()}


def _p99_results(title: str, waits: Waits) -> list[Result]:
    return [Result(f"{title}: p99 of {kind}", value, "ms") for kind, value in _p99(waits).items()]


# -- the trials -----------------------------------------------------------------------------------


async def _alone(trial: Trial) -> list[Result]:
    async with trial.cluster(1) as (rival, _):
        await _create(rival, VICTIM, [[1]])
        victim = await _warm_victim(trial, rival)
        with trial.bench.metered("no neighbour", rival.pids) as measured:
            waits = await trial.watch(victim, ALONE + BESIDE)
    cpu = Result("no neighbour: CPU", 1000 * measured.total_cpu / measured.seconds, "ms a second")
    return [*_p99_results("no neighbour", waits), cpu]


async def _beside_waiting(habit: Habit, full_count: int, what: str, trial: Trial) -> list[Result]:
    count = trial.crowd(full_count)
    async with trial.cluster(1) as (rival, directory), ClusterClient(rival.bootstrap) as client:
        await set_quota(client, QUOTA)
        await _create(rival, VICTIM, [[1], [1]])
        victim = await _warm_victim(trial, rival)
        alone = _p99(await trial.watch(victim, ALONE))
        plan = NeighboursPlan(habit, count, VICTIM, {_ports(rival)[1]: [1]})
        async with neighbours(plan, directory / "neighbours.log"):
            await asyncio.sleep(RAMP)
            waits = await trial.watch(victim, BESIDE)
    title = f"{count:,} {what}"
    # A read that is quicker than the acknowledgement has no wait, so a p99 counts as at least a millisecond.
    worst = max(value / max(1.0, alone[kind]) for kind, value in _p99(waits).items())
    return [*_p99_results(title, waits), Result(f"{title}: worst p99 over that alone", worst, "times")]


@contextlib.asynccontextmanager
async def _saturated(trial: Trial, rival: Rival, directory: Path) -> AsyncIterator[str]:
    """Saturate three nodes as the benchmark `overload` does. Yields the title."""
    count = trial.crowd(1000)
    ports = _ports(rival)
    orders = itertools.cycle([(1, 2, 3), (2, 3, 1), (3, 1, 2)])
    await _create(rival, CROWDED, list(itertools.islice(orders, PARTITIONS)))
    led = {port: list(range(node - 1, PARTITIONS, len(ports))) for node, port in ports.items()}
    async with neighbours(NeighboursPlan(SATURATING, count, CROWDED, led), directory / "neighbours.log"):
        await asyncio.sleep(RAMP)
        yield f"{count:,} saturating producers"


async def _beside_saturating(trial: Trial) -> list[Result]:
    async with trial.cluster(3) as (rival, directory):
        await _create(rival, VICTIM, [[1, 2, 3]])
        victim = await _warm_victim(trial, rival)
        async with _saturated(trial, rival, directory) as title:
            waits = await trial.watch(victim, BESIDE)
    longest = Result(f"{title}: longest Metadata request", 1000 * max(waits.seconds[METADATA]), "ms")
    return [*_p99_results(title, waits), longest]


async def _failovers(trial: Trial) -> list[Result]:
    """Apache Kafka has one run, because its time is a timeout."""
    runs = [await _failover(trial) for _ in range(1 if trial.jars else trial.bench.rounds(5, 1))]
    trial.bench.say(f"new leaders after {', '.join(f'{each.value:.2f}' for each in runs)} s")
    return [max(runs)]


async def _failover(trial: Trial) -> Result:
    """Kill the node of the active controller, which is the slowest case."""
    entry = DescribeQuorumRequest.TopicData
    asked = DescribeQuorumRequest([entry("__cluster_metadata", [entry.PartitionData(0)])])
    async with trial.cluster(3) as (rival, directory), ClusterClient(rival.bootstrap) as client:
        killed = (await client.call_any(ApiKey.DESCRIBE_QUORUM, asked)).topics[0].partitions[0].leader_id
        survivors = rival.processes.keys() - {killed}
        await client.metadata([])
        async with _saturated(trial, rival, directory) as title, asyncio.timeout(TIMEOUT):
            await _leaders(client, min(survivors), CROWDED)
            struck = time.perf_counter()
            rival.processes[killed].kill()
            while not survivors.issuperset(await _leaders(client, min(survivors), CROWDED)):  # noqa: ASYNC110
                await asyncio.sleep(0.05)
            seconds = time.perf_counter() - struck
    return Result(f"{title}, a node is killed: longest time until new leaders are seen", seconds, "s")


async def _beside_frozen_disk(trial: Trial) -> list[Result]:
    with trial.bench.directory() as directory, frozen_disk.mounted(directory) as disk:
        healthy = directory / "healthy"
        settings = {"log.dirs": f"{healthy},{disk / 'data'}", "metadata.log.dir": str(directory / "metadata")}
        async with rivals.running(directory, 1, None, trial.jars, properties=settings) as rival:
            await _create(rival, VICTIM, [[1]] * 4)
            by_health = {(healthy / f"{VICTIM}-{index}").exists(): index for index in range(4)}
            victim = await _warm_victim(trial, rival, by_health[True])
            plan = NeighboursPlan(STEADY, 10, VICTIM, {_ports(rival)[1]: [by_health[False]]})
            async with neighbours(plan, directory / "neighbours.log"), victim.watch() as waits:
                await asyncio.sleep(RAMP)
                await frozen_disk.freeze(disk, FROZEN)
                await asyncio.sleep(1)
    name = f"another log directory is frozen for {FROZEN:.0f} s: longest wait"
    return [Result(name, 1000 * _checked(waits).longest, "ms")]


TRIALS: Mapping[str, Callable[[Trial], Awaitable[list[Result]]]] = {
    "none": _alone,
    "quota": partial(_beside_waiting, OVER_QUOTA, 2000, "producers over their quota"),
    "uploads": partial(_beside_waiting, SLOW_UPLOADS, 300, "uploads of 1 MB at 50 kB/s"),
    "saturating": _beside_saturating,
    "failover": _failovers,
    "frozen": _beside_frozen_disk,
}


async def measure(bench: Bench) -> AsyncIterator[Sequence[Figure]]:
    """Run the chosen trials, and yield the figures of each. Raises Unavailable without Java."""
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    jars = await asyncio.to_thread(apache_kafka.download, CACHE)
    kafka = f"Apache Kafka {apache_kafka.version(jars)}"
    for name in bench.neighbours or TRIALS:
        with bench.attempt(name):
            own = await TRIALS[name](Trial(bench, None))
            figures = [Figure(each.name, each.value, each.unit) for each in own]
            with bench.attempt(f"{name}, {kafka}"):  # a failure of Kafka keeps the other figures
                theirs = await TRIALS[name](Trial(bench, jars))
                figures = [
                    compared(each.name, each.unit, [each.value], kafka, [other.value])
                    for each, other in zip(own, theirs, strict=True)
                ]
            yield figures
