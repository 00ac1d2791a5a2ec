"""`kraft cluster` against real nodes that are killed one after the other."""

import asyncio
import socket
from pathlib import Path

import pytest
from typer.testing import CliRunner

from cli.app import app
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import plan_cluster
from tests.forked_nodes import forked_cluster
from tests.waiting import until

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("processes")]


async def until_shown(bootstrap: str, status: int, *texts: str) -> None:
    def show() -> tuple[int, str]:
        result = CliRunner().invoke(app, ["cluster", "--bootstrap-server", bootstrap])
        return result.exit_code, result.output

    await until(
        lambda: asyncio.to_thread(show),
        lambda seen: seen[0] == status and all(text in seen[1] for text in texts),
    )


async def test_dead_nodes_are_named_with_and_without_a_quorum(tmp_path: Path) -> None:
    plan = plan_cluster(3, 2, tmp_path)
    async with forked_cluster(plan) as nodes, ClusterClient(plan.bootstrap) as client:
        await nodes.start()
        await Admin(client).create_topic("t", replication_factor=2, configs={"min.insync.replicas": "2"})
        with socket.create_server(("127.0.0.1", 0)) as paused:
            await until_shown(f"127.0.0.1:{paused.getsockname()[1]},{plan.bootstrap}", 0, "healthy")

        await nodes.processes[101].kill()
        await until_shown(plan.bootstrap, 3, "controller 101 is down")

        await nodes.processes[1].kill()
        await until_shown(plan.bootstrap, 4, "broker 1 is down", "writes with acks=all fail")

        await nodes.processes[102].kill()
        dead = [f"{each.node_id} at 127.0.0.1:{each.node_port} is unreachable" for each in plan.nodes[:2]]
        await until_shown(plan.bootstrap, 4, "no quorum", "broker 1 is down", *dead)
