"""kraft-node and Apache Kafka in turns, warm and with default settings: one table of ratios.

One node of each product runs, and then three. Every figure is a cost, and every ratio is kraft-node's cost
divided by Kafka's. docs/benchmarks.md describes the loads. Apache Kafka needs Java 17 and Maven.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from benchmarks import clients, loads, rivals
from benchmarks.baseline import CACHE
from benchmarks.bench import Bench
from benchmarks.clients import Load
from benchmarks.figures import Figure, percentile, ratio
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

WARM_UP = 90
"""Seconds of single records before Kafka is measured."""
LATER_WARM_UP = 8
"""Seconds for which Kafka takes each later load of single records before that load is measured."""
BOUNDS = {"3 replicas, plain, single records: CPU": 0.5, "3 replicas, plain, single records: p50": 0.8}

Costs = Mapping[tuple[str, str], float]
"""The results of one turn, by name and unit."""
Turn = Callable[[float], Costs]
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


async def measure(bench: Bench) -> Sequence[Figure]:
    """Compare single nodes, then clusters of three. Raises Unavailable without Java."""
    jars = await asyncio.to_thread(apache_kafka.download, CACHE)
    bench.say(f"Apache Kafka {apache_kafka.version(jars)}")
    return [*await _compare(bench, jars, 1), *await _compare(bench, jars, 3)]


async def _compare(bench: Bench, jars: Path, nodes: int) -> list[Figure]:
    size = "one node" if nodes == 1 else f"{nodes} replicas"
    with bench.directory() as directory:
        run = partial(rivals.running, directory, nodes, write_certificates(directory))
        async with run(None) as own, run(jars) as kafka:
            pair = (own, kafka)
            figures = [
                ratio(f"{size}: start to the first record", [own.started_in], [kafka.started_in], "s"),
                _memory(f"{size}: memory after the start", pair),
            ]
            warm_up = bench.rounds(WARM_UP, 5)
            # Bulk comes last, because the kernel writes its records back for a long time.
            for name, load in (("single records", _single), ("tailing readers", _tailing), ("bulk", _bulk)):
                for is_encrypted in (False, True):
                    title = f"{size}, {'TLS' if is_encrypted else 'plain'}, {name}"
                    sides = [_Side(bench, each, each.client(is_encrypted=is_encrypted)) for each in pair]
                    figures += await asyncio.to_thread(
                        _in_turns, title, load, sides, 0 if load is _bulk else warm_up
                    )
                    warm_up = bench.rounds(LATER_WARM_UP, 0)
            figures.append(_memory(f"{size}: memory after the loads", pair))
            if nodes > 1:
                bench.say(f"{size}: failover")
                await asyncio.to_thread(os.sync)  # the bulk records would delay the controllers' syncs
                ours, theirs = [[await _failover(each)] for each in pair]
                figures.append(
                    ratio(f"{size}: a producer's wait after its leader is killed", ours, theirs, "s")
                )
    return figures


def _memory(name: str, pair: Sequence[Rival]) -> Figure:
    ours, theirs = ([sum(memory_of(pid).rss for pid in each.pids.values()) / 1e6] for each in pair)
    return ratio(name, ours, theirs, "MB")


def _in_turns(
    title: str,
    load: Callable[[_Side], contextlib.AbstractContextManager[Turn]],
    sides: Sequence[_Side],
    warm_up: int,
) -> list[Figure]:
    """Measure after rounds that are not counted: one for kraft-node, and `warm_up` seconds more for Kafka."""
    bench = sides[0].bench
    share = 0.4 if bench.quick else 1
    costs: list[list[Costs]] = [[], []]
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
                costs[index].append(turn(share))
    figures = []
    for name, unit in costs[0][0]:
        ours, theirs = ([each[name, unit] for each in rounds] for rounds in costs)
        figures.append(ratio(f"{title}: {name}", ours, theirs, unit, BOUNDS.get(f"{title}: {name}")))
    bench.say(
        f"{title}: " + ", ".join(f"{each.name.rpartition(': ')[2]} {each.value:.2f}" for each in figures)
    )
    return figures


def _paced_turn(
    side: _Side, send: Callable[[float, int], list[float]], seconds: float, rate: int, share: float
) -> Costs:
    with side.bench.metered(f"{side.rival.title} at {rate}", side.rival.pids) as measured:
        taken = send(seconds * share, rate)
    return {
        ("CPU", "% of a core"): measured.total_cpu / len(taken) * rate * 100,
        ("p50", "ms"): percentile(taken, 0.5) * 1000,
        ("p99", "ms"): percentile(taken, 0.99) * 1000,
    }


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

    def turn(share: float, **limits: int) -> Costs:
        topic, load = side.new_topic(), Load(round(150_000 * share), 1024)
        with metered(f"{side.rival.title} produce", side.rival.pids) as produced:
            took = clients.produce(bootstrap, topic, load, **tls, **limits)
        with metered(f"{side.rival.title} consume", side.rival.pids) as consumed:
            clients.consume(bootstrap, topic, load.records, **tls)
        return {
            ("CPU to produce", "CPU-s/GB"): produced.total_cpu / load.gigabytes,
            ("time to produce", "s/GB"): took / load.gigabytes,
            ("CPU to consume", "CPU-s/GB"): consumed.total_cpu / load.gigabytes,
        }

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
