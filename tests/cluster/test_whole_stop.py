"""Several or all nodes of a cluster stop, and start again."""

import asyncio
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.client.producer import IdempotentProducer
from kraft.launch.children import reserve_port
from kraft.launch.local_cluster import ClusterPlan, NodePlan
from kraft.server.broker.disks.closed_logs import CLOSED_LOGS
from kraft.server.node import LEAVE_TIMEOUT
from tests.forked_nodes import forked_cluster
from tests.waiting import until

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.xdist_group("cluster"),
    pytest.mark.asyncio(loop_scope="session"),
]

TIMEOUT = 60.0


async def write(plan: ClusterPlan, value: bytes) -> None:
    async with ClusterClient(plan.bootstrap) as client, IdempotentProducer(client) as producer:
        async with asyncio.timeout(TIMEOUT):
            await (await producer.send("orders", value, partition=0))


async def has_logged(path: Path, event: str) -> bool:
    return event in await asyncio.to_thread(path.read_text)


async def test_the_last_node_waits_for_nobody_and_all_records_return(read_back: Any, tmp_path: Path) -> None:
    roles = "controller,broker"
    plan = ClusterPlan(tuple(NodePlan(n, roles, reserve_port(), reserve_port()) for n in (1, 2, 3)), tmp_path)
    async with forked_cluster(plan) as nodes:
        await nodes.start(TIMEOUT)
        async with ClusterClient(plan.bootstrap) as client:
            await Admin(client).create_topic("orders", partitions=1, replication_factor=3)
        await write(plan, b"before")
        for process in nodes.processes.values():
            assert await process.terminate(TIMEOUT) == 0
        last = nodes.processes[3].log_path.read_text()
        assert "broker.left_uncontrolled" in last
        assert f"waited={LEAVE_TIMEOUT:.0f}" not in last
        assert any((tmp_path / node.name / CLOSED_LOGS).exists() for node in plan.nodes)

        await nodes.start(TIMEOUT)
        await write(plan, b"after")
        records = await read_back(plan.bootstrap, "orders", 1)
    assert [record.value for _, record in records] == [b"before", b"after"]


async def test_a_follower_that_joins_many_isrs_gets_one_line_for_many(tmp_path: Path) -> None:
    roles = {1: "controller,broker", 2: "broker", 3: "broker"}
    plan = ClusterPlan(tuple(NodePlan(n, roles[n], reserve_port(), reserve_port()) for n in roles), tmp_path)
    async with forked_cluster(plan) as nodes:
        await nodes.start(TIMEOUT)
        async with ClusterClient(plan.bootstrap) as client:
            await Admin(client).create_topic("orders", partitions=400, replication_factor=3)
        for follower in (2, 3):
            assert await nodes.processes[follower].terminate(TIMEOUT) == 0
        await nodes.processes[2].start(TIMEOUT)
        await until(partial(has_logged, nodes.processes[1].log_path, "isr.expanded"))
        await nodes.processes[3].start(TIMEOUT)
        await until(partial(has_logged, nodes.processes[1].log_path, "isr.completed"))


async def test_brokers_do_not_wait_for_each_other_when_their_controller_is_gone(tmp_path: Path) -> None:
    roles = {1: "controller", 2: "broker", 3: "broker"}
    plan = ClusterPlan(tuple(NodePlan(n, roles[n], reserve_port(), reserve_port()) for n in roles), tmp_path)
    async with forked_cluster(plan) as nodes:
        await nodes.start(TIMEOUT)
        assert await nodes.processes[1].terminate(TIMEOUT) == 0
        assert await nodes.processes[2].terminate(TIMEOUT) == 0
        log = nodes.processes[2].log_path.read_text()
    assert "broker.left_uncontrolled" in log
    assert f"waited={LEAVE_TIMEOUT:.0f}" not in log
