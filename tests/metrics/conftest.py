"""Clusters inside the test's event loop."""

from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import plan_cluster
from tests.metrics.scraping import SETTINGS, ScrapedCluster
from tests.own_nodes import OwnNodes


class OwnCluster(ScrapedCluster):
    def __init__(self, nodes: OwnNodes, client: ClusterClient) -> None:
        super().__init__(nodes.plan, client)
        self.nodes = nodes
        self._plans = {node.node_id: node for node in nodes.plan.nodes}
        self._all_urls = dict(self.urls)

    async def stop(self, node_id: int) -> None:
        """Stop a node without a controlled shutdown."""
        del self.urls[node_id]
        await self.nodes.stop(self._plans[node_id])

    async def restart(self, node_id: int) -> None:
        await self.nodes.start([self._plans[node_id]])
        self.urls[node_id] = self._all_urls[node_id]


@pytest.fixture
async def start(tmp_path: Path):
    async with AsyncExitStack() as stack:

        async def started(controllers: int = 1, brokers: int = 1, **settings: str) -> OwnCluster:
            keys = {key.replace("_", "."): value for key, value in settings.items()}
            nodes = OwnNodes(plan_cluster(controllers, brokers, tmp_path), stack, tmp_path, SETTINGS | keys)
            await nodes.start(nodes.plan.nodes)
            return OwnCluster(nodes, await stack.enter_async_context(ClusterClient(nodes.plan.bootstrap)))

        yield started
