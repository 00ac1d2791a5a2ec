"""The brokers of the SDK's tests. Tests share them, so each test needs its own topics and groups."""

import contextlib
import uuid
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from kraft.launch.local_cluster import plan_cluster
from tests.forked_nodes import forked_cluster
from tests.sdk.servers.apache import BROKER_SETTINGS
from tests.sdk.servers.entering import entered


@contextlib.asynccontextmanager
async def one_node(directory: Path) -> AsyncIterator[str]:
    async with forked_cluster(plan_cluster(1, 1, directory), BROKER_SETTINGS) as cluster:
        await cluster.start()
        yield cluster.plan.bootstrap


@pytest.fixture(scope="session")
def kraft_bootstrap(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with entered(one_node(tmp_path_factory.mktemp("node"))) as address:
        yield address


@pytest.fixture(
    params=[
        pytest.param("kraft", marks=pytest.mark.cluster),
        pytest.param("apache", marks=pytest.mark.apache),
    ]
)
def bootstrap(request: pytest.FixtureRequest) -> str:
    """The address of one broker: kraft-node and, under the marker `apache`, Apache Kafka."""
    return request.getfixturevalue(f"{request.param}_bootstrap")


@pytest.fixture
def name() -> str:
    """A name for a topic or a group, which no other test uses."""
    return f"t{uuid.uuid4().hex[:12]}"
