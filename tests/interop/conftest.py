"""One node with both roles, for third-party clients."""

import asyncio
import itertools
from collections.abc import Callable, Iterator

import pytest

from interop.targets import SETTINGS, SHARE_SETTINGS
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import plan_cluster
from tests.forked_nodes import forked_cluster


@pytest.fixture(scope="session")
def bootstrap(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The node's address. Its log must have no traceback at the end."""
    with asyncio.Runner() as runner:
        plan = plan_cluster(1, 1, tmp_path_factory.mktemp("interop"))
        cluster = forked_cluster(plan, {**SETTINGS, **SHARE_SETTINGS})
        (process,) = cluster.processes.values()
        try:
            runner.run(cluster.start())
            yield plan.bootstrap
            assert runner.run(process.terminate()) == 0
            assert "Traceback" not in process.log_path.read_text()
        finally:
            process.kill_now()


_names = itertools.count(1)


@pytest.fixture
def make_topic(bootstrap: str) -> Callable[[int], str]:
    """Creates a uniquely named topic with the given partition count."""

    def create(partitions: int) -> str:
        async def ask(name: str) -> None:
            async with ClusterClient(bootstrap) as cluster:
                await Admin(cluster).create_topic(name, partitions=partitions, replication_factor=1)

        name = f"interop-{next(_names)}"
        with asyncio.Runner() as runner:
            runner.run(ask(name))
        return name

    return create
