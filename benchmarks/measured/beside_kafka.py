"""kraft-node and Apache Kafka in turns, with default settings: start, memory, failover and loads.

One node of each product runs, and then three. benchmarks/README.md describes the loads. Apache Kafka needs
Java 25 and Maven.
"""

import asyncio
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from benchmarks import clients, rivals
from benchmarks.bench import CACHE, Bench
from benchmarks.comparison import records, steady
from benchmarks.comparison.turns import Workload, in_turns
from benchmarks.figures import Figure, compared
from benchmarks.machine import memory_of
from benchmarks.rivals import Rival
from benchmarks.scene import CLEAR_AFTER
from benchmarks.traffic import Traffic
from interop import apache_kafka
from kafkawire.apis import ApiKey
from kafkawire.protocol.cluster.describe_quorum import DescribeQuorumRequest
from kraft.client.cluster import ClusterClient

IDLE = 5.0
"""Seconds between a new cluster's first record and the measurement of its memory."""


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
            figures += [start, memory]
            if nodes > 1:
                name = f"{size}: a producer's wait after its leader is killed"
                median = compared(f"{name}, median", "s", own.failovers, kafka, theirs.failovers)
                longest = compared(
                    f"{name}, longest", "s", [max(own.failovers)], kafka, [max(theirs.failovers)]
                )
                figures += [median, longest]
        with bench.attempt(f"{size}: loads"), bench.directory() as directory:
            run = partial(rivals.running, directory, nodes, rivals.write_certificates(directory))
            async with run(None) as first, run(jars) as second:
                figures += await asyncio.to_thread(_loads, bench, size, (first, second), kafka)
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
    is_replicated = len(pair[0].processes) > 1
    loads = [
        Workload(f"{size}, single records", steady.single_records),
        Workload(f"{size}, single records over TLS", steady.single_records, is_encrypted=True),
        Workload(f"{size}, tailing readers", steady.tailing_readers),
    ]
    for name, bulk in (("bulk produce", records.bulk_produce), ("bulk consume", records.bulk_consume)):
        if is_replicated:  # `broker_loads` has the bulk of one node
            loads.append(Workload(f"{size}, {name}", bulk))
        loads.append(Workload(f"{size}, {name} over TLS", bulk, is_encrypted=True))
    figures: list[Figure] = []
    for each in loads:
        with bench.attempt(each.title):
            figures += in_turns(bench, each, pair, kafka)
    with bench.attempt(name := f"{size}: memory after the loads"):
        figures.append(compared(name, "MB", [_megabytes(pair[0])], kafka, [_megabytes(pair[1])]))
    return figures


async def _failover(rival: Rival) -> float:
    """Kill a leader that is not the active controller, and return the producer's longest wait in seconds."""
    entry = DescribeQuorumRequest.TopicData
    asked = entry("__cluster_metadata", [entry.PartitionData(0)])
    async with ClusterClient(rival.bootstrap) as client:
        quorum = await client.call_any(ApiKey.DESCRIBE_QUORUM, DescribeQuorumRequest([asked]))
    controller = quorum.topics[0].partitions[0].leader_id
    replicas = sorted(rival.processes, key=lambda node_id: node_id == controller)
    admin = AdminClient(clients.quiet(rival.bootstrap))
    topic = "failover"
    new = NewTopic(topic, 1, replica_assignment=[replicas], config={"min.insync.replicas": "2"})
    await asyncio.to_thread(admin.create_topics([new])[topic].result, clients.TIMEOUT)
    with Traffic(rival.bootstrap, topic, {}) as traffic:
        await traffic.flows(time.perf_counter())
        struck = time.perf_counter()
        rival.processes[replicas[0]].kill()
        await asyncio.sleep(CLEAR_AFTER)
        await traffic.flows(time.perf_counter())
        return traffic.longest_gap(struck)
