"""A command that runs while the test acts, and a cluster that a test has for itself."""

import asyncio
from contextlib import AsyncExitStack
from io import StringIO

import pytest

from cli.embedded import run
from cli.terminal.streams import Terminal
from kraft.admin.operations.target import Target
from kraft.launch.children import reserve_port
from kraft.launch.local_cluster import ClusterPlan, NodePlan
from tests.admin.records.registry import serving_registry
from tests.own_nodes import OwnNodes
from tests.sdk.servers.apache import BROKER_SETTINGS
from tests.sdk.servers.apache_cluster import STEADY_SETTINGS
from tests.waiting import PATIENCE


@pytest.fixture
async def start(cli):
    """Starts a command on a thread. Returns its terminal, and a task for its exit status."""
    async with AsyncExitStack() as stack:

        def start(line: str, *, out=None, err=None, stdin=None) -> tuple[Terminal, asyncio.Task[int]]:
            terminal = Terminal(out or StringIO(), err or StringIO(), stdin or StringIO())
            status = asyncio.create_task(asyncio.to_thread(run, line.split(), terminal))
            stack.push_async_callback(asyncio.wait_for, status, PATIENCE)
            stack.callback(terminal.interrupt)
            return terminal, status

        yield start


@pytest.fixture
async def own_cluster(tmp_path):
    """Starts brokers on the test's event loop. Returns their target and their nodes."""
    directories = iter((tmp_path, tmp_path / "second"))
    async with AsyncExitStack() as stack:

        async def start(brokers: int = 1, **settings: str) -> tuple[Target, OwnNodes]:
            roles = ["controller,broker", *["broker"] * (brokers - 1)]
            directory = next(directories)
            directory.mkdir(exist_ok=True)
            plan = ClusterPlan(
                tuple(NodePlan(n, each, reserve_port(), reserve_port()) for n, each in enumerate(roles, 1)),
                directory,
            )
            own = {key.replace("_", "."): value for key, value in settings.items()}
            nodes = OwnNodes(plan, stack, directory, BROKER_SETTINGS | STEADY_SETTINGS | own)
            await nodes.start(plan.nodes)
            return await stack.enter_async_context(Target(plan.bootstrap, timeout=PATIENCE)), nodes

        yield start


@pytest.fixture
async def subjects():
    """A SubjectRegistry."""
    async with serving_registry() as registry:
        yield registry
