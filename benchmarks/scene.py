"""A cluster for repeated faults: three controllers, three brokers, one partition with three replicas."""

import asyncio
import contextlib
import statistics
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import dataclass

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

from benchmarks import clients
from benchmarks.bench import Bench
from benchmarks.clients import ClientFailedError, Setting, quiet
from benchmarks.figures import Figure
from benchmarks.traffic import Traffic
from kraft.launch.children import ManagedProcess
from kraft.launch.local_cluster import LocalCluster

TOPIC = "trials"
TIMEOUT = 30.0
CLEAR_AFTER = 1.0
"""Seconds after a fault in which a wait may still begin, since its detection may affect clients late."""


@dataclass(frozen=True, slots=True)
class Scene:
    """The setup shared by all trials."""

    cluster: LocalCluster
    admin: AdminClient
    traffic: Traffic

    async def leader(self) -> ManagedProcess:
        """The leader's process, as soon as all three replicas are in sync."""
        deadline = time.monotonic() + TIMEOUT
        while time.monotonic() < deadline:
            partition = await asyncio.to_thread(self._partition)
            if partition is not None and partition[0] >= 0 and len(partition[1]) == 3:
                return self.cluster.processes[partition[0]]
            await asyncio.sleep(0.05)
        raise ClientFailedError("the replicas did not get in sync again")

    def _partition(self) -> tuple[int, list[int]] | None:
        try:
            found = self.admin.list_topics(TOPIC, timeout=2).topics[TOPIC].partitions[0]
        except KafkaException:
            return None
        return found.leader, found.isrs


@contextlib.asynccontextmanager
async def scene(bench: Bench, settings: dict[str, Setting]) -> AsyncIterator[Scene]:
    """Run the cluster, with traffic from a producer that has these settings."""
    async with bench.cluster(3, 3) as cluster:
        bootstrap = cluster.plan.bootstrap
        await asyncio.to_thread(clients.create_topic, bootstrap, TOPIC, 1, 3, {"min.insync.replicas": "2"})
        with Traffic(bootstrap, TOPIC, settings) as traffic:
            yield Scene(cluster, AdminClient(quiet(bootstrap)), traffic)


async def trials(what: str, count: int, trial: Callable[[], Awaitable[float]], bench: Bench) -> list[float]:
    """The wait of each trial."""
    waits = []
    for number in range(count):
        waits.append(await trial())
        bench.say(f"{what}, {number + 1}/{count}: {waits[-1] * 1000:.0f} ms")
    return waits


def figures(name: str, waits: Sequence[float], note: str = "") -> list[Figure]:
    """The median and the longest wait. The trials are too few for a percentile."""
    spread = f"{len(waits)} trials, {min(waits) * 1000:.0f} to {max(waits) * 1000:.0f} ms"
    return [
        Figure(f"{name}, median", statistics.median(waits), "s", note=spread),
        Figure(f"{name}, longest of {len(waits)}", max(waits), "s", note=note),
    ]
