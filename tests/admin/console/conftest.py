"""A writable console of the shared cluster, and a cluster for one test."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from kraft.admin.operations.target import Target
from kraft.launch.local_cluster import plan_cluster
from tests.admin.console.calling import ApiClient, console_of
from tests.own_nodes import OwnNodes
from tests.waiting import PATIENCE

OWN_SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "broker.session.timeout.ms": "60000",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}


@pytest.fixture
async def own_target(tmp_path: Path) -> AsyncIterator[Target]:
    """A cluster that no other test sees."""
    plan = plan_cluster(1, 1, tmp_path)
    async with AsyncExitStack() as stack:
        await OwnNodes(plan, stack, tmp_path, OWN_SETTINGS).start(plan.nodes)
        yield await stack.enter_async_context(Target(plan.bootstrap, timeout=PATIENCE))


@pytest.fixture
async def api(target: Target) -> AsyncIterator[ApiClient]:
    async with console_of(target, writable=True) as client:
        yield client


@pytest.fixture
async def topic(api: ApiClient, name: str) -> str:
    """An empty topic with one partition."""
    await api.post("topics", name=name, partitions=1, replication_factor=1)
    return name
