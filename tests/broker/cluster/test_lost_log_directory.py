"""A broker loses one of its two log directories."""

import asyncio
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from kraft.client.cluster import ClusterClient
from kraft.client.producer import IdempotentProducer
from kraft.launch.local_cluster import plan_cluster
from tests.own_nodes import OwnNodes
from tests.waiting import PatientObserver

TIMEOUT = 30.0


async def append(client: ClusterClient) -> list[int]:
    """The offsets of a new record in each of the two partitions."""
    async with asyncio.timeout(TIMEOUT), IdempotentProducer(client) as producer:
        return [await (await producer.send("t", b"value", partition=index)) for index in (0, 1)]


async def test_only_the_partition_of_the_missing_directory_waits_and_loses_nothing(tmp_path: Path) -> None:
    plan = plan_cluster(1, 2, tmp_path)
    controller, stale, last = plan.nodes
    kept = tmp_path / "kept"
    lost = tmp_path / "lost"
    async with AsyncExitStack() as stack, ClusterClient(plan.bootstrap) as client:
        nodes = OwnNodes(plan, stack, tmp_path)
        before = OwnNodes(plan, stack, tmp_path, {"log.dirs": f"{kept},{lost}"})
        await asyncio.gather(nodes.start([controller, stale]), before.start([last]))
        await PatientObserver(client).admin.create_topic(
            "t", partitions=2, replication_factor=2, configs={"min.insync.replicas": "1"}
        )
        assert await append(client) == [0, 0]
        await nodes.stop(stale)
        assert await append(client) == [1, 1]
        await before.stop(last)
        served, waiting = (0, 1) if (kept / "t-0").exists() else (1, 0)

        await nodes.start([stale])
        without_directory = OwnNodes(plan, stack, tmp_path, {"log.dirs": f"{kept}"})
        await without_directory.start([last])
        assert await PatientObserver(client).leader("t", served) == last.node_id
        assert (await PatientObserver(client).topic("t")).partitions[waiting].leader == -1

        await without_directory.stop(last)
        await before.start([last])
        assert await append(client) == [2, 2]


async def test_only_a_directory_that_is_left_out_gives_a_warning(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    plan = plan_cluster(1, 1, tmp_path)
    kept = tmp_path / "kept"
    lost = tmp_path / "lost"
    for log_dirs in (f"{kept}", f"{kept},{lost}", f"{kept}"):
        assert "broker.log_dirs_missing" not in caplog.messages
        async with AsyncExitStack() as stack:
            await OwnNodes(plan, stack, tmp_path, {"log.dirs": log_dirs}).start(plan.nodes)
    (warning,) = (each for each in caplog.records if each.message == "broker.log_dirs_missing")
    assert (warning.levelname, warning.kraft_fields["directories"]) == ("WARNING", 1)
