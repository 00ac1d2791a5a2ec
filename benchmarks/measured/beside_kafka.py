"""kraft-node and Apache Kafka in turns, with default settings: start, memory, failover and loads.

One node of each product runs, and then three. benchmarks/README.md describes the loads. Apache Kafka needs
Java 17 and Maven. The loads run on the compiled build, which needs a C compiler.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from benchmarks import clients, loads, rivals
from benchmarks.bench import CACHE, Bench
from benchmarks.clients import Load
from benchmarks.compiled_build import compiled_python
from benchmarks.figures import Figure, Other, compared, percentile
from benchmarks.loads import Client
from benchmarks.machine import memory_of
from benchmarks.measured.tls import write_certificates
from benchmarks.rivals import Rival
from benchmarks.scene import CLEAR_AFTER
from benchmarks.traffic import Traffic
from interop import apache_kafka
from kafkawire.apis import ApiKey
from kafkawire.protocol.cluster.describe_quorum import DescribeQuorumRequest
from kraft.client.cluster import ClusterClient

WARM_UP = {1: 60, 3: 90}
"""Seconds of single records before Kafka is measured, by the number of nodes."""
LATER_WARM_UP = 8
"""Seconds for which Kafka takes each later load of single records before that load is measured."""
IDLE = 5.0
"""Seconds between a new cluster's first record and the measurement of its memory."""
START_BOUND = 0.8
MEMORY_BOUND = 70.0
"""Seconds and megabytes, for one node."""
CPU_BOUND = 0.5
BOUNDS = {"3 replicas, single records: p50": 0.8}
"""Bounds of ratios."""
BACKLOG_AGE = 2.0
"""Seconds after which kraft-node verifies batches at each read. A full round of bulk pays for that."""
LONGEST_MEDIAN = 0.01
LONGEST_OVERRUN = 1.25
"""A product keeps up with a steady load if its p50 has at most LONGEST_MEDIAN seconds, and if the turn takes
at most LONGEST_OVERRUN times its planned duration."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """The results of one turn, by name and unit."""

    values: Mapping[tuple[str, str], float]
    has_kept_up: bool = True


Turn = Callable[[float], Outcome]
"""Puts a share of a full turn's load on a cluster."""

_topics = (f"topic-{number}" for number in itertools.count())


@dataclass(frozen=True, slots=True)
class _Side:
    """One listener of one product."""

    bench: Bench
    rival: Rival
    client: Client

    def new_topic(self) -> str:
        topic = next(_topics)
        clients.create_topic(self.rival.bootstrap, topic, 1, len(self.rival.processes))
        return topic


@dataclass(slots=True)
class _Trials:
    """The results of one product's new clusters."""

    starts: list[float] = field(default_factory=list)
    memory: list[float] = field(default_factory=list)
    failovers: list[float] = field(default_factory=list)


async def measure(bench: Bench) -> Sequence[Figure]:
    """Compare single nodes, then clusters of three. Raises Unavailable without Java."""
    jars = await asyncio.to_thread(apache_kafka.download, CACHE)
    kafka = f"Apache Kafka {apache_kafka.version(jars)}"
    figures: list[Figure] = []
    for nodes, size in ((1, "one node"), (3, "3 replicas")):
        with bench.attempt(f"{size}: new clusters"):
            own = await _new_clusters(bench, None, nodes, bench.rounds(9, 1))
            theirs = await _new_clusters(bench, jars, nodes, bench.rounds(3, 1))
            start = compared(f"{size}: start to the first record", "s", own.starts, kafka, theirs.starts)
            memory = compared(f"{size}: idle memory", "MB", own.memory, kafka, theirs.memory)
            if nodes == 1:
                figures += [replace(start, bound=START_BOUND), replace(memory, bound=MEMORY_BOUND)]
            else:
                name = f"{size}: a producer's wait after its leader is killed"
                median = compared(f"{name}, median", "s", own.failovers, kafka, theirs.failovers)
                longest = compared(
                    f"{name}, longest", "s", [max(own.failovers)], kafka, [max(theirs.failovers)]
                )
                figures += [start, memory, replace(median, bound=0.5), replace(longest, bound=1)]
        with bench.attempt(f"{size}: loads"), bench.directory() as directory:
            run = partial(rivals.running, directory, nodes, write_certificates(directory))
            python = await asyncio.to_thread(compiled_python)
            async with run(None, python) as first, run(jars) as second:
                loaded = await asyncio.to_thread(_loads, bench, size, (first, second), kafka)
                figures += [replace(figure, build="compiled") for figure in loaded]
    return figures


async def _new_clusters(bench: Bench, jars: Path | None, nodes: int, count: int) -> _Trials:
    """Start `count` clusters without TLS. The last cluster idles. Each cluster of three loses a leader."""
    trials = _Trials()
    for number in range(count):
        with bench.directory() as directory:
            async with rivals.running(directory, nodes, None, jars) as rival:
                trials.starts.append(rival.started_in)
                if number == count - 1:
                    await asyncio.sleep(IDLE)
                    trials.memory.append(_megabytes(rival))
                if nodes > 1:
                    trials.failovers.append(await _failover(rival))
    bench.say(f"{nodes} of {rival.title}: {trials}")
    return trials


def _megabytes(rival: Rival) -> float:
    return sum(memory_of(pid).rss for pid in rival.pids.values()) / 1e6


def _loads(bench: Bench, size: str, pair: Sequence[Rival], kafka: str) -> list[Figure]:
    figures: list[Figure] = []
    first, later = bench.rounds(WARM_UP[len(pair[0].processes)], 5), bench.rounds(LATER_WARM_UP, 0)
    # Bulk comes last, because the kernel writes its records back for a long time.
    for name, load, is_encrypted, warm_up in (
        ("single records", _single, False, first),
        ("single records over TLS", _single, True, later),
        ("tailing readers", _tailing, False, later),
        ("bulk", _bulk, False, 0),
        ("bulk over TLS", _bulk, True, 0),
    ):
        bench.say(title := f"{size}, {name}")
        with bench.attempt(title):
            sides = [_Side(bench, each, each.client(is_encrypted=is_encrypted)) for each in pair]
            figures += medians(title, kafka, *_in_turns(load, sides, warm_up))
    with bench.attempt(name := f"{size}: memory after the loads"):
        figures.append(compared(name, "MB", [_megabytes(pair[0])], kafka, [_megabytes(pair[1])]))
    return figures


def _in_turns(
    load: Callable[[_Side], contextlib.AbstractContextManager[Turn]], sides: Sequence[_Side], warm_up: int
) -> tuple[list[Outcome], list[Outcome]]:
    """Measure after rounds that are not counted: one for kraft-node, and `warm_up` seconds more for Kafka."""
    bench = sides[0].bench
    share = 0.4 if bench.quick else 1
    outcomes: tuple[list[Outcome], list[Outcome]] = ([], [])
    with contextlib.ExitStack() as stack:
        turns = [stack.enter_context(load(side)) for side in sides]
        turns[0](share / 4)  # an interpreter needs no long warm-up
        warm_at = time.monotonic() + warm_up
        while time.monotonic() < warm_at:
            turns[1](share)
        turns[1](share)
        for _ in range(bench.rounds(3, 1)):
            for index, turn in enumerate(turns):
                sides[1 - index].rival.settle()
                outcomes[index].append(turn(share))
    return outcomes


def medians(title: str, kafka: str, own: Sequence[Outcome], theirs: Sequence[Outcome]) -> Iterator[Figure]:
    """The medians of the rounds. Kafka has figures only if it has kept up in most rounds."""
    has_kept_up = 2 * sum(each.has_kept_up for each in theirs) > len(theirs)
    for name, unit in own[0].values:
        ours, others = ([outcome.values[name, unit] for outcome in side] for side in (own, theirs))
        bound = CPU_BOUND if name.startswith("CPU") else BOUNDS.get(f"{title}: {name}")
        figure = compared(f"{title}: {name}", unit, ours, kafka, others, bound)
        yield figure if has_kept_up else replace(figure, beside=(Other(kafka, None, bound),))


def _paced_turn(
    side: _Side, send: Callable[[float, int], list[float]], seconds: float, rate: int, share: float
) -> Outcome:
    with side.bench.metered(f"{side.rival.title} at {rate}", side.rival.pids) as measured:
        taken = send(seconds * share, rate)
    median = percentile(taken, 0.5)
    values = {
        ("CPU", "% of a core"): measured.total_cpu / len(taken) * rate * 100,
        ("p50", "ms"): median * 1000,
        ("p99", "ms"): percentile(taken, 0.99) * 1000,
    }
    return Outcome(values, median <= LONGEST_MEDIAN and measured.seconds <= LONGEST_OVERRUN * seconds * share)


@contextlib.contextmanager
def _single(side: _Side) -> Iterator[Turn]:
    with loads.single_records(side.client, side.new_topic()) as send:
        yield partial(_paced_turn, side, send, 1.5, loads.SINGLE_RATE)


@contextlib.contextmanager
def _tailing(side: _Side) -> Iterator[Turn]:
    with loads.tailed_records(side.client, side.new_topic(), loads.READERS) as send:
        yield partial(_paced_turn, side, send, 1.2, loads.TAILED_RATE)


@contextlib.contextmanager
def _bulk(side: _Side) -> Iterator[Turn]:
    bootstrap, metered = str(side.client["bootstrap.servers"]), side.bench.metered
    tls = {key: value for key, value in side.client.items() if key.startswith(("security.", "ssl."))}

    def turn(share: float, **limits: int) -> Outcome:
        topic, load = side.new_topic(), Load(round(150_000 * share), 1024)
        with metered(f"{side.rival.title} produce", side.rival.pids) as produced:
            writing = clients.produce(bootstrap, topic, load, **tls, **limits)
        if share == 1 and side.rival.title == "kraft-node":
            time.sleep(BACKLOG_AGE)
        side.rival.settle()
        with metered(f"{side.rival.title} consume", side.rival.pids) as consumed:
            reading = clients.consume(bootstrap, topic, load.records, **tls)
        values = {
            ("produce", "MB/s"): load.gigabytes * 1000 / writing,
            ("consume", "MB/s"): load.gigabytes * 1000 / reading,
            ("CPU to produce", "CPU-s/GB"): produced.total_cpu / load.gigabytes,
            ("CPU to consume", "CPU-s/GB"): consumed.total_cpu / load.gigabytes,
        }
        return Outcome(values)

    turn(0.1, batch_size=16_384)  # the JVM compiles code after many calls, and large batches make few
    yield turn


async def _failover(rival: Rival) -> float:
    """Kill a leader that is not the active controller, and return the producer's longest wait in seconds."""
    entry = DescribeQuorumRequest.TopicData
    asked = entry("__cluster_metadata", [entry.PartitionData(0)])
    async with ClusterClient(rival.bootstrap) as client:
        quorum = await client.call_any(ApiKey.DESCRIBE_QUORUM, DescribeQuorumRequest([asked]))
    controller = quorum.topics[0].partitions[0].leader_id
    replicas = sorted(rival.processes, key=lambda node_id: node_id == controller)
    admin, topic = AdminClient(clients.quiet(rival.bootstrap)), next(_topics)
    new = NewTopic(topic, 1, replica_assignment=[replicas], config={"min.insync.replicas": "2"})
    await asyncio.to_thread(admin.create_topics([new])[topic].result, clients.TIMEOUT)
    with Traffic(rival.bootstrap, topic, {}) as traffic:
        await traffic.flows(time.perf_counter())
        struck = time.perf_counter()
        rival.processes[replicas[0]].kill()
        await asyncio.sleep(CLEAR_AFTER)
        await traffic.flows(time.perf_counter())
        return traffic.longest_gap(struck)
