"""Clusters of real processes that tests kill and pause.

Tests wait for a cluster state (`ObservedCluster.until`) or for acknowledgements (`Load.more`).
"""

import asyncio
import contextlib
import itertools
import signal
import subprocess
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from chaos.demo.faults import DemoFaults
from chaos.judge.anomalies import Judgement
from chaos.judge.history import encode_value, record_of
from chaos.judge.producer_history import ProducerHistory
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.messages import request_class
from kraft.client.cluster import ClusterClient
from kraft.client.consumer import EARLIEST, LATEST, Consumer, TopicPartition
from kraft.client.producer import IdempotentProducer
from kraft.client.producing.lanes import Acknowledged, ProducerOptions
from kraft.launch.children import ManagedProcess
from kraft.launch.local_cluster import LocalCluster, plan_cluster
from kraft.system import IS_LINUX
from tests.applied_metadata import applied_everywhere
from tests.waiting import PATIENCE, PatientObserver

_names = itertools.count(1)


def _responds(process: ManagedProcess) -> bool:
    if not IS_LINUX:
        return process.running and "T" not in subprocess.getoutput(f"ps -o state= -p {process.pid}")
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return process.running and "(stopped)" not in Path(f"/proc/{process.pid}/status").read_text()
    return False


class ObservedCluster(PatientObserver):
    """A running cluster, controllers 101, … and brokers 1, …, and a client that watches it."""

    def __init__(self, nodes: LocalCluster, client: ClusterClient) -> None:
        super().__init__(client)
        self.nodes = nodes
        self.faults = DemoFaults(nodes, lambda _: None)
        self.controllers = [node.node_id for node in nodes.plan.nodes if node.votes]
        self.brokers = [node.node_id for node in nodes.plan.nodes if not node.votes]

    @property
    def bootstrap(self) -> str:
        return self.nodes.plan.bootstrap

    async def create_topic(self, partitions: int, **configs: str) -> str:
        """Create a topic with three replicas and min.insync.replicas=2."""
        name = f"cluster-{next(_names)}"
        await self.admin.create_topic(
            name, partitions=partitions, replication_factor=3, configs={"min.insync.replicas": "2"} | configs
        )
        await self.until_in_sync(name)
        return name

    async def applied_everywhere(self) -> None:
        """Wait until every broker that runs, and is not paused, has applied the changes so far."""
        processes = self.nodes.processes
        await applied_everywhere(node for node in self.nodes.plan.nodes if _responds(processes[node.node_id]))

    async def until_in_sync(self, *names: str) -> None:
        """Wait until every replica of these topics (or of all) is in sync, and every broker knows that."""
        await self.applied_everywhere()  # a broker that lags may show the ISR from before a fault
        await super().until_in_sync(*names)
        await self.applied_everywhere()

    async def until_led_by_another(self, name: str, node_id: int, partition: int = 0) -> int:
        """Wait for a leader other than `node_id`, which every broker knows."""
        leader = await super().until_led_by_another(name, node_id, partition)
        await self.applied_everywhere()
        return leader

    async def elect(self, topic: str, kind: int) -> ErrorCode:
        """Request a preferred (0) or unclean (1) leader election for partition 0."""
        make = request_class(ApiKey.ELECT_LEADERS)
        wanted = make.TopicPartitions(topic=topic, partitions=[0])
        request = make(election_type=kind, topic_partitions=[wanted], timeout_ms=30_000)
        response = await self.client.call_any(ApiKey.ELECT_LEADERS, request, PATIENCE)
        await self.applied_everywhere()
        return ErrorCode(response.replica_election_results[0].partition_result[0].error_code)

    async def heal(self) -> None:
        """Get all nodes running and all replicas in sync."""
        for process in self.nodes.processes.values():
            if process.running:
                process.send_signal(signal.SIGCONT)
        down = [process for process in self.nodes.processes.values() if not process.running]
        await asyncio.gather(*(process.start(PATIENCE) for process in down))
        await self.until_in_sync()

    def tracebacks(self) -> list[str]:
        """Names of nodes whose log contains a traceback."""
        processes = self.nodes.processes.values()
        return [each.name for each in processes if "Traceback" in each.log_path.read_text()]


class Load:
    """An idempotent producer of ours that keeps sending, and the history of all that it sent."""

    def __init__(
        self, cluster: ObservedCluster, topic: str, partitions: int, options: ProducerOptions | None = None
    ) -> None:
        self._options = options
        self._cluster = cluster
        self._topic = topic
        self._partitions = partitions
        self._history = ProducerHistory("load", topic, asyncio.get_running_loop().time)
        self._acknowledged = 0
        self._progress = asyncio.Event()
        self._stopping = False
        self._task = asyncio.create_task(self._run())

    def _on_acknowledged(self, acknowledged: Acknowledged) -> None:
        self._history.acknowledged(acknowledged.partition, acknowledged.count, acknowledged.base_offset)
        self._acknowledged += acknowledged.count
        self._progress.set()

    async def _run(self) -> None:
        async with (
            ClusterClient(self._cluster.bootstrap) as client,
            IdempotentProducer(client, self._options, on_acknowledged=self._on_acknowledged) as producer,
        ):
            for burst in itertools.count():
                if self._stopping:
                    return
                deliveries = []
                for partition in range(self._partitions):
                    for _ in range(5):
                        key = b"%d" % (burst % 7)
                        value = encode_value(self._history.sent(partition), "load", key, b"x" * 100)
                        deliveries.append(
                            await producer.send(self._topic, value, key=key, partition=partition)
                        )
                await asyncio.gather(*deliveries)

    async def more(self, count: int) -> None:
        """Wait for the given number of further acknowledged records."""
        wanted = self._acknowledged + count
        async with asyncio.timeout(PATIENCE):
            while self._acknowledged < wanted:
                self._progress.clear()
                waiting = asyncio.ensure_future(self._progress.wait())
                await asyncio.wait([waiting, self._task], return_when=asyncio.FIRST_COMPLETED)
                waiting.cancel()
                if self._task.done():
                    self._task.result()

    async def stop(self) -> None:
        """Stop sending, and wait until all records are acknowledged."""
        self._stopping = True
        async with asyncio.timeout(PATIENCE):
            await self._task

    async def verdict(self) -> Judgement:
        """Read everything back and judge."""
        found = await read_all(self._cluster.bootstrap, self._topic, self._partitions)
        for partition in range(self._partitions):
            here = [record for name, record in found if name.partition == partition]
            self._history.read_whole(
                partition,
                [record.offset for record in here],
                [record_of(record.value, record.key) for record in here],
            )
        return self._history.judgement()


async def read_all(bootstrap: str, topic: str, partitions: int) -> list[tuple[TopicPartition, Any]]:
    """Every record of a topic, in the order of reading."""
    names = [TopicPartition(topic, index) for index in range(partitions)]
    found = []
    async with ClusterClient(bootstrap) as client, Consumer(client) as consumer, asyncio.timeout(PATIENCE):
        consumer.assign(await consumer.offsets(names, EARLIEST))
        ends = await consumer.offsets(names, LATEST)
        while any(consumer.positions[name] < end for name, end in ends.items()):
            for fetched in await consumer.poll():
                found += [(fetched.partition, record) for record in fetched.records]
    return found


@pytest_asyncio.fixture(scope="package", loop_scope="session")
async def running(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[ObservedCluster]:
    """One cluster shared by these tests. Killed nodes are restarted before the next test."""
    plan = plan_cluster(3, 3, tmp_path_factory.mktemp("cluster"))
    settings = {"auto.leader.rebalance.enable": "false"}  # leaders move only when a test moves them
    async with LocalCluster(plan, settings) as nodes, ClusterClient(plan.bootstrap) as client:
        await nodes.start(PATIENCE)
        cluster = ObservedCluster(nodes, client)
        yield cluster
        assert cluster.tracebacks() == []


@pytest_asyncio.fixture(loop_scope="session")
async def cluster(running: ObservedCluster) -> ObservedCluster:
    """The cluster, fully healed."""
    await running.heal()
    return running


@pytest_asyncio.fixture(loop_scope="session")
async def start_load(cluster: ObservedCluster) -> AsyncIterator[Callable[[str, int], Load]]:
    """Starts producers, and stops any that the test leaves running."""
    loads: list[Load] = []

    def start(topic: str, partitions: int) -> Load:
        loads.append(Load(cluster, topic, partitions))
        return loads[-1]

    yield start
    for load in loads:
        load._task.cancel()
        await asyncio.wait([load._task])


@pytest.fixture
def read_back() -> Callable[..., Any]:
    """Reads all of a topic: `read_all`."""
    return read_all
