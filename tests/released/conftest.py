"""One node for the programs of this folder."""

import os
import uuid
from collections.abc import AsyncIterator, Iterator

import pytest

from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient, ClusterOptions
from tests.released.running_node import PATIENCE, RunningNode


@pytest.fixture(scope="session")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningNode]:
    """A node whose file sets every released key, except that the secret is in a file of its own."""
    node = RunningNode(tmp_path_factory.mktemp("released"))
    (node.directory / "secret").write_text("0" * 32)
    (node.directory / "server.properties").write_text("\n".join(map("=".join, node.settings.items())))
    with node.running(f"kraft run --config server.properties --ready-fd 1 --parent-pid {os.getpid()}"):
        yield node


@pytest.fixture
async def cluster(node: RunningNode) -> AsyncIterator[ClusterClient]:
    options = ClusterOptions(
        client_id="released",
        connect_timeout=PATIENCE,
        metadata_timeout=PATIENCE,
        request_timeout=PATIENCE,
        stall_check=5.0,
    )
    async with ClusterClient(node.bootstrap, options) as cluster:
        yield cluster


@pytest.fixture
async def topic(cluster: ClusterClient) -> str:
    """A new topic with two partitions. Tests also use its name for groups and transactional ids."""
    name = uuid.uuid4().hex
    await Admin(cluster, PATIENCE).create_topic(name, partitions=2, replication_factor=1)
    await cluster.leader(name, 0)
    return name
