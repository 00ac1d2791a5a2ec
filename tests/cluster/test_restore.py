"""Copied directories as docs/recovery.md describes them, and controllers that do not fit the brokers."""

import asyncio
import shutil
import subprocess
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.client.producer import IdempotentProducer
from kraft.launch.children import StartError
from kraft.launch.local_cluster import ClusterPlan, LocalCluster, plan_cluster
from tests.forked_nodes import forked_cluster
from tests.waiting import PatientObserver

pytestmark = [
    pytest.mark.xdist_group("cluster"),
    pytest.mark.asyncio(loop_scope="session"),
]

TIMEOUT = 40.0
"""Seconds that anything may take before a test gives up on it."""

SETTINGS = {"min.insync.replicas": "2", "default.replication.factor": "2"}


async def in_sync(plan: ClusterPlan) -> None:
    """Wait until every follower has fetched from the leader of its own cluster."""
    async with ClusterClient(plan.bootstrap) as client:
        await PatientObserver(client).until_in_sync()


async def back_up(nodes: LocalCluster, target: Path, topic: str) -> None:
    """Copy one node after the other while the others run: the brokers first, the controllers last."""
    target.mkdir()
    for node in sorted(nodes.plan.nodes, key=lambda node: node.votes):
        process = nodes.processes[node.node_id]
        await process.terminate()
        command = ["cp", "-a", str(nodes.plan.directory / node.name), str(target)]
        await asyncio.to_thread(subprocess.run, command, check=True)
        await write(nodes.plan.bootstrap, topic, [b"meanwhile"])
        await process.start()
        await in_sync(nodes.plan)


async def write(bootstrap: str, topic: str, values: Sequence[bytes]) -> None:
    """Write with a new producer, and thus a new producer id."""
    async with ClusterClient(bootstrap) as client, IdempotentProducer(client) as producer:
        deliveries = [await producer.send(topic, value, partition=0) for value in values]
        async with asyncio.timeout(40):
            await asyncio.gather(*deliveries)


async def create(plan: ClusterPlan, topic: str, **configs: str) -> None:
    async with ClusterClient(plan.bootstrap) as client:
        await Admin(client).create_topic(topic, partitions=1, replication_factor=2, configs=configs)


@asynccontextmanager
async def running(plan: ClusterPlan, secret: str | None = None) -> AsyncIterator[LocalCluster]:
    async with forked_cluster(plan, SETTINGS, secret=secret) as nodes:
        await nodes.start(60)
        yield nodes
        await nodes.stop()


async def values(read_back: Any, plan: ClusterPlan, topic: str) -> list[bytes]:
    return [record.value for _, record in await read_back(plan.bootstrap, topic, 1)]


async def test_a_backup_of_a_running_cluster_runs_beside_it(read_back, tmp_path):
    plan, copied = (plan_cluster(1, 2, tmp_path / name) for name in ("original", "copy"))
    before = [b"%d" % number for number in range(100)]
    async with running(plan) as nodes:
        await create(plan, "orders", **{"min.insync.replicas": "1"})
        await write(plan.bootstrap, "orders", before)
        await back_up(nodes, copied.directory, "orders")
        async with running(copied, nodes.secret):
            await write(copied.bootstrap, "orders", [b"in the copy"])
            await write(plan.bootstrap, "orders", [b"in the original"])
            await in_sync(copied)
            await in_sync(plan)
            restored = await values(read_back, copied, "orders")
            original = await values(read_back, plan, "orders")
    assert original == [*before, b"meanwhile", b"meanwhile", b"meanwhile", b"in the original"]
    assert restored[:100] == before
    assert restored[-1] == b"in the copy"
    assert set(restored[100:-1]) <= {b"meanwhile"}


def contents(directory: Path) -> dict[str, bytes]:
    """Every file below a directory, except the lock."""
    return {
        str(path.relative_to(directory)): path.read_bytes()
        for path in directory.rglob("*")
        if path.is_file() and path.name != ".lock"
    }


@pytest.mark.long
async def test_controllers_without_their_directories_are_refused_and_older_ones_go_on(read_back, tmp_path):
    plan = plan_cluster(1, 2, tmp_path / "data")
    controller = plan.directory / plan.nodes[0].name
    async with running(plan) as nodes:
        secret = nodes.secret
        await create(plan, "old")
        await write(plan.bootstrap, "old", [b"1", b"2"])
    older = tmp_path / "older"
    shutil.copytree(controller, older)

    # Changes after the backup: elections, producers and a topic.
    for number in range(3):
        async with running(plan, secret):
            await write(plan.bootstrap, "old", [b"%d" % (3 + number)])
            if not number:
                await create(plan, "young")
                await write(plan.bootstrap, "young", [b"y"])
    newest = tmp_path / "newest"
    controller.rename(newest)

    # With an empty directory the controller begins another cluster.
    brokers = [plan.directory / node.name for node in plan.nodes if node.serves]
    logs = [contents(broker) for broker in brokers]
    async with forked_cluster(plan, SETTINGS, secret=secret) as nodes:
        with pytest.raises(StartError, match=r"did not start: broker [12] holds logs of another cluster"):
            await nodes.start(60)
    assert [contents(broker) for broker in brokers] == logs
    shutil.rmtree(controller)

    # The older backup works: no corruption is reported, and no new record is mistaken for an old record.
    older.rename(controller)
    async with running(plan, secret):
        await write(plan.bootstrap, "old", [b"6"])
        assert await values(read_back, plan, "old") == [b"1", b"2", b"3", b"4", b"5", b"6"]
    output = "".join((plan.directory / f"{node.name}.log").read_text() for node in plan.nodes)
    assert "metadata.restored" in output
    assert "log.damaged" not in output

    # With the newest directory the newer topic is there again.
    shutil.rmtree(controller)
    newest.rename(controller)
    async with running(plan, secret):
        assert await values(read_back, plan, "young") == [b"y"]
