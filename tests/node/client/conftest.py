"""A node process for the tests of the SDK."""

import asyncio
import itertools
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator

import pytest

from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import plan_cluster
from tests.forked_nodes import forked_cluster

NODE_SETTINGS = {
    "group.initial.rebalance.delay.ms": "0",
    "group.min.session.timeout.ms": "500",
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "2",
}


@pytest.fixture(scope="session")
def real_node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The address of a node process with both roles."""
    with asyncio.Runner() as runner:
        cluster = forked_cluster(plan_cluster(1, 1, tmp_path_factory.mktemp("node")), NODE_SETTINGS)
        (process,) = cluster.processes.values()
        try:
            runner.run(cluster.start())
            yield cluster.plan.bootstrap
            assert runner.run(process.terminate()) == 0
            assert "Traceback" not in process.log_path.read_text()
        finally:
            process.kill_now()


@pytest.fixture
async def cluster(real_node: str) -> AsyncIterator[ClusterClient]:
    """A client's view of the node."""
    async with ClusterClient(real_node) as cluster, asyncio.timeout(30):
        yield cluster


_names = itertools.count(1)


@pytest.fixture
def make_topic(cluster: ClusterClient) -> Callable[..., Awaitable[str]]:
    """Creates a uniquely named topic."""

    async def make(partitions: int = 1) -> str:
        name = f"topic-{next(_names)}"
        await Admin(cluster).create_topic(name, partitions=partitions, replication_factor=1)
        return name

    return make
