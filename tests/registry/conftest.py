"""A node for the tests of one module, and a context of its own for each test."""

from collections.abc import AsyncIterator
from itertools import count

import pytest
import pytest_asyncio

from kraft.launch.local_cluster import LocalCluster, plan_cluster, with_registry
from tests.forked_nodes import forked_cluster
from tests.registry.rest_client import IDS_FROM_1, Rest

_CONTEXTS = count()


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def node(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[LocalCluster]:
    plan = with_registry(plan_cluster(1, 1, tmp_path_factory.mktemp("node")))
    async with forked_cluster(plan, IDS_FROM_1) as cluster:
        await cluster.start()
        yield cluster


@pytest.fixture
def context() -> str:
    return f":.c{next(_CONTEXTS)}:"


@pytest.fixture
def rest(node: LocalCluster, context: str) -> Rest:
    """A client of an empty context, whose ids begin at 1."""
    return Rest(node.plan.nodes[0].registry_port, f"/contexts/{context[1:-1]}")


@pytest.fixture
def root(node: LocalCluster) -> Rest:
    """A client without a context, on the node's own HTTP port."""
    return Rest(node.plan.nodes[0].node_port)
