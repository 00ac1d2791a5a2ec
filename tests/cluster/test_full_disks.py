"""Real nodes on small real file systems, as confluent-kafka and the command line see them."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from typing import Any

import aiohttp
import confluent_kafka as confluent
import pytest

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import build_batch
from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.launch.local_cluster import plan_cluster
from kraft.server.broker.disks.ballast import BALLAST
from kraft.server.broker.disks.reserve import FIRST_BALLAST
from tests.admin.support import CommandRunner, isolate
from tests.cluster.conftest import ObservedCluster
from tests.forked_nodes import forked_cluster
from tests.small_disks import SmallDisk, small_disk
from tests.waiting import PATIENCE, until

pytestmark = [pytest.mark.cluster, pytest.mark.asyncio]

SETTINGS = {
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "1",
    "auto.leader.rebalance.enable": "false",
    "replica.lag.time.max.ms": "600000",
}
MIB = 1 << 20
PATIENT = ClusterOptions(connect_timeout=PATIENCE, metadata_timeout=PATIENCE)


class SmallCluster(ObservedCluster):
    """A cluster whose nodes each have a small disk."""

    disks: dict[int, SmallDisk]

    async def kraft(self, line: str, **options: Any) -> Any:
        return await CommandRunner().run(line, "-b", self.bootstrap, **options)

    async def directories(self) -> dict[int, dict[str, Any]]:
        found = await CommandRunner().run_json("log-dirs -b", self.bootstrap)
        return {each["broker"]: each for each in found["directories"]}

    async def until_full(self, *brokers: int) -> None:
        """Wait until exactly these brokers are full."""

        async def holds() -> bool:
            return {broker for broker, each in (await self.directories()).items() if each["is_full"]} == {
                *brokers
            }

        await until(holds)

    async def take_last_byte(self, *nodes: int) -> None:
        for disk in map(self.disks.__getitem__, nodes):
            await until(partial(asyncio.to_thread, _has_ballast, disk))
            disk.fill()
        await self.until_full(*(each for each in self.nodes.plan.brokers if self.disks[each].is_filled))

    async def append(self, broker: int, topic: str, size: int = 10) -> ErrorCode:
        batch = memoryview(build_batch([(-1, None, bytes(size))]))
        request = ProduceRequest(None, -1, 60_000, [ProducePartition(topic, 0, batch)])
        await self.client.refresh([topic])
        (result,) = (await self.client.call(broker, ApiKey.PRODUCE, request, PATIENCE)).results
        return ErrorCode(result.error_code)

    async def metrics(self, node_id: int) -> dict[str, float]:
        port = next(each.node_port for each in self.nodes.plan.nodes if each.node_id == node_id)
        async with aiohttp.request("GET", f"http://127.0.0.1:{port}/metrics") as response:
            lines = [
                line for line in (await response.text()).splitlines() if line.startswith("kraft_log_dir")
            ]
        return {line.partition("{")[0]: float(line.rpartition(" ")[2]) for line in lines}


def _has_ballast(disk: SmallDisk) -> bool:
    return (disk.path / BALLAST).exists() and (disk.path / BALLAST).stat().st_size == FIRST_BALLAST


@pytest.fixture(autouse=True)
def _isolated(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    isolate(monkeypatch, tmp_path)
    monkeypatch.setenv("KRAFT_TIMEOUT", f"{PATIENCE}")


@contextlib.asynccontextmanager
async def small_cluster(directory: Path, brokers: int) -> AsyncIterator[SmallCluster]:
    plan = plan_cluster(1, brokers, directory)
    with contextlib.ExitStack() as stack:
        disks = {each.node_id: stack.enter_context(small_disk(directory / each.name)) for each in plan.nodes}
        async with forked_cluster(plan, SETTINGS) as nodes, ClusterClient(plan.bootstrap, PATIENT) as client:
            await nodes.start(PATIENCE)
            cluster = SmallCluster(nodes, client)
            cluster.disks = disks
            yield cluster
            assert all(process.running for process in nodes.processes.values())
            assert cluster.tracebacks() == []


def producer(cluster: ObservedCluster, **settings: object) -> confluent.Producer:
    return confluent.Producer(
        {"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, **settings}
    )


def write(writer: confluent.Producer, topic: str, *values: bytes, partition: int = 0) -> None:
    for value in values:
        writer.produce(topic, value, partition=partition)
    assert writer.flush(PATIENCE) == 0


def read_and_commit(cluster: ObservedCluster, topic: str, count: int, group: str) -> list[bytes]:
    """The next committed values of a group."""
    settings = {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = confluent.Consumer({"bootstrap.servers": cluster.bootstrap, **settings})
    try:
        consumer.subscribe([topic])
        values = [message.value() for message in consumer.consume(count, PATIENCE)]
        assert [each.error for each in consumer.commit(asynchronous=False) if each.error] == []
    finally:
        consumer.close()
    return values


async def test_a_node_that_fills_its_own_disk_refuses_records_until_a_topic_is_truncated(
    tmp_path: Path,
) -> None:
    async with small_cluster(tmp_path, 1) as cluster:
        await cluster.kraft("topics create big")
        appended = 0
        while (outcome := await cluster.append(1, "big", MIB // 2)) is ErrorCode.NONE:
            appended += 1
        assert outcome is ErrorCode.KAFKA_STORAGE_ERROR
        assert 44 <= appended < 64
        await cluster.until_full(1)
        assert (await cluster.kraft("log-dirs")).rows[1].startswith("1 full 1 ")
        assert (
            "disk-at-reserve" in (await cluster.kraft("doctor --observe 0 --output json", status=None)).stdout
        )
        assert (await cluster.metrics(1))["kraft_log_dir_full"] == 1

        async def producer_says_why() -> bool:
            failed = await cluster.kraft("produce big x --timeout 1", status=None)
            return "the disk of broker 1 is full" in failed.stderr

        await until(producer_says_why)

        waiting = producer(cluster)
        waiting.produce("big", b"retried", partition=0)
        await cluster.kraft("topics truncate big --execute")
        assert await asyncio.to_thread(waiting.flush, PATIENCE) == 0
        assert cluster.disks[1].free > 28 * MIB  # so the active segment is gone, and closed
        assert await asyncio.to_thread(read_and_commit, cluster, "big", 1, "after") == [b"retried"]
        said = cluster.nodes.processes[1].log_path.read_text()
        assert said.index("disk.full") < said.index("disk.has_room")


async def test_a_node_without_a_free_byte_commits_restarts_and_deletes(tmp_path: Path) -> None:
    async with small_cluster(tmp_path, 1) as cluster:
        process = cluster.nodes.processes[1]
        writer = producer(cluster, **{"transactional.id": "open"})
        await cluster.kraft("topics create kept")
        await cluster.kraft("topics create big")
        for _ in range(24):
            assert await cluster.append(1, "big", MIB // 2) is ErrorCode.NONE
        await asyncio.to_thread(writer.init_transactions, PATIENCE)
        writer.begin_transaction()
        await asyncio.to_thread(write, writer, "kept", b"a", b"b", b"c")

        await cluster.take_last_byte(1)
        assert await cluster.append(1, "kept") is ErrorCode.KAFKA_STORAGE_ERROR
        await asyncio.to_thread(writer.commit_transaction, PATIENCE)
        assert await asyncio.to_thread(read_and_commit, cluster, "kept", 1, "reader") == [b"a"]
        for end, value in ((process.kill, b"b"), (process.terminate, b"c")):
            await end()
            cluster.disks[1].fill()
            await process.start(PATIENCE)
            assert await asyncio.to_thread(read_and_commit, cluster, "kept", 1, "reader") == [value]

        await cluster.kraft("topics delete big")
        await cluster.until_full()
        assert await cluster.append(1, "kept") is ErrorCode.NONE
        assert "node.failed" not in process.log_path.read_text()


async def test_replicas_of_a_new_topic_wait_for_space(tmp_path: Path) -> None:
    async with small_cluster(tmp_path, 1) as cluster:
        await cluster.take_last_byte(1)
        await cluster.admin.create_topic("wide", partitions=150, replication_factor=1)
        await until(
            lambda: asyncio.to_thread(
                lambda: "log.postponed" in cluster.nodes.processes[1].log_path.read_text()
            )
        )
        cluster.disks[1].unfill()
        await asyncio.to_thread(write, producer(cluster), "wide", b"last", partition=149)

        async def has_all_replicas() -> bool:
            return len((await cluster.directories())[1]["replicas"]) == 150

        await until(has_all_replicas)  # the last partition need not be among the postponed ones


async def test_partitions_go_on_without_one_full_broker_and_wait_while_all_are_full(tmp_path: Path) -> None:
    async with small_cluster(tmp_path, 3) as cluster:
        topic = await cluster.create_topic(3)
        writer = producer(cluster)
        await cluster.take_last_byte(1)
        for partition in range(3):  # broker 1 leads one of them, and follows two
            await asyncio.to_thread(write, writer, topic, b"first", partition=partition)

        async def broker_1_is_out_of_sync() -> bool:
            described = await CommandRunner().run_json("topics describe", topic, "-b", cluster.bootstrap)
            return [sorted(each["isr"]) for each in described["partitions"]] == [[2, 3]] * 3

        await until(broker_1_is_out_of_sync)  # the broker that is asked may learn it after the leaders

        await cluster.take_last_byte(2, 3, 101)
        writer.produce(topic, b"second", partition=0)
        assert await asyncio.to_thread(read_and_commit, cluster, topic, 3, "reader") == [b"first"] * 3
        assert len(writer) == 1

        for disk in cluster.disks.values():
            disk.unfill()
        assert await asyncio.to_thread(writer.flush, PATIENCE) == 0
        assert await asyncio.to_thread(read_and_commit, cluster, topic, 1, "reader") == [b"second"]
        await cluster.until_in_sync(topic)


async def test_stray_logs_are_shown_and_removed(tmp_path: Path) -> None:
    plan = plan_cluster(1, 2, tmp_path)
    async with forked_cluster(plan, SETTINGS) as nodes, ClusterClient(plan.bootstrap, PATIENT) as client:
        await nodes.start(PATIENCE)
        cluster = SmallCluster(nodes, client)
        for topic in ("gone", "other"):
            await cluster.kraft(f"topics create {topic} --replication-factor 2")
            await asyncio.to_thread(write, producer(cluster), topic, bytes(100_000))
        await nodes.processes[2].terminate()
        await cluster.kraft("topics delete gone other")
        await nodes.processes[2].start(PATIENCE)

        async def both_are_stray() -> bool:
            return (await cluster.directories()).get(2, {}).get("strays") == 2

        await until(both_are_stray)
        assert "stray-logs" in (await cluster.kraft("doctor --observe 0 --output json", status=None)).stdout

        async def strays_are_measured() -> bool:  # a scrape waits only a second for the disk
            return (await cluster.metrics(2)).get("kraft_log_dir_stray_bytes", 0) > 200_000

        await until(strays_are_measured)
        assert "may still contain deleted records" in (await cluster.kraft("backups status")).stderr
        preview = await cluster.kraft("log-dirs remove-strays --topic gone")
        assert preview.rows[1].startswith("2 gone 0 ")
        assert "topic deleted" in preview.rows[1]
        assert len(list(tmp_path.glob("broker-2/*-stray"))) == 2

        assert (
            "Removed 1 stray log"
            in (await cluster.kraft("log-dirs remove-strays --topic gone --execute")).stderr
        )
        assert [path.name[:7] for path in tmp_path.glob("broker-2/*-0*")] == ["other-0"]
        unknown = await cluster.kraft("log-dirs remove-strays --broker 7 --execute", status=None)
        assert (unknown.status > 0, "broker 7 is down or unknown" in unknown.stderr) == (True, True)
        await cluster.kraft("topics create other")
        assert "1 stray log may" in (await cluster.kraft("topics truncate other")).stderr
