"""Time from a cold start to the first acknowledged record.

Timing starts when the processes start in an empty directory. It ends when confluent-kafka has created a topic
replicated on all brokers and all have acknowledged one record.
"""

from __future__ import annotations

import asyncio
import statistics
import subprocess
import sys
import time
from collections.abc import Sequence

from confluent_kafka import KafkaError, KafkaException, Message, Producer
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from benchmarks.bench import Bench
from benchmarks.clients import ClientFailedError, quiet
from benchmarks.figures import Figure
from kraft.launch.local_cluster import LocalCluster, plan_cluster

ONE_NODE_BOUND = 0.8
SIX_NODES_BOUND = 4.0
TIMEOUT = 30.0
IMPORT = "import kraft.server.node"


async def measure(bench: Bench) -> Sequence[Figure]:
    """One node with both roles, then three controllers and three brokers."""
    imports = await asyncio.to_thread(_imports, bench.rounds(5, 3))
    one = await _starts(bench, 1, "start to first acknowledgement, one node", ONE_NODE_BOUND)
    six = await _starts(
        bench, 3, "start to first acknowledgement, 3 controllers and 3 brokers", SIX_NODES_BOUND
    )
    floor = Figure("start, floor: the imports of a node", imports, "s", note="the lower bound for a start")
    return [one, floor, six]


def _imports(rounds: int) -> float:
    """Median run time in seconds of a process that only imports a node's modules.

    The first run is discarded, since it may compile the modules.
    """
    taken = []
    for _ in range(rounds + 1):
        started = time.perf_counter()
        subprocess.run((sys.executable, "-c", IMPORT), check=True)
        taken.append(time.perf_counter() - started)
    return statistics.median(taken[1:])


async def _starts(bench: Bench, nodes: int, name: str, bound: float) -> Figure:
    times: list[tuple[float, float]] = []
    count = bench.rounds(5, 3)
    for _ in range(count):
        with bench.directory() as directory:
            plan = plan_cluster(nodes, nodes, directory)
            started = time.perf_counter()
            async with LocalCluster(plan) as cluster:
                await cluster.start()
                ready = time.perf_counter() - started
                await asyncio.to_thread(first_record, plan.bootstrap, nodes)
                times.append((ready, time.perf_counter() - started))
                bench.say(f"{nodes}+{nodes}: ready in {ready:.2f} s, acknowledged in {times[-1][1]:.2f} s")
    ready_in, acknowledged_in = (statistics.median(column) for column in zip(*times, strict=True))
    return Figure(name, acknowledged_in, "s", bound, f"median of {count}; ready after {ready_in:.2f} s")


def first_record(bootstrap: str, replicas: int) -> None:
    """Create a topic and produce one record to it."""
    admin = AdminClient(quiet(bootstrap))
    deadline = time.monotonic() + TIMEOUT
    while True:
        try:
            admin.create_topics([NewTopic("first", 1, replicas)])["first"].result(timeout=TIMEOUT)
            break
        except KafkaException:
            # One broker may be ready before the other brokers that it lists.
            if time.monotonic() > deadline:
                raise
            time.sleep(0.02)
    acknowledged: list[KafkaError | None] = []

    def reported(error: KafkaError | None, _message: Message) -> None:
        acknowledged.append(error)

    producer = Producer({**quiet(bootstrap), "acks": "all", "linger.ms": 0})
    producer.produce("first", b"value", on_delivery=reported)
    producer.flush(TIMEOUT)
    if acknowledged != [None]:
        raise ClientFailedError(f"the first record: {acknowledged}")
