"""A cluster that one test may break."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.launch.children import reserve_port
from kraft.launch.local_cluster import HOST, ClusterPlan, NodePlan
from tests.admin.support import CommandRunner
from tests.own_nodes import OwnNodes
from tests.sdk.servers.apache import BROKER_SETTINGS
from tests.sdk.servers.apache_cluster import STEADY_SETTINGS
from tests.waiting import PATIENCE, until


class OwnCluster:
    """Brokers 1 to 3 in the test's event loop. Node 1 is also the controller."""

    def __init__(self, stack: AsyncExitStack, directory: Path) -> None:
        self._plans = {
            each: NodePlan(
                each, "controller,broker" if each == 1 else "broker", reserve_port(), reserve_port()
            )
            for each in (1, 2, 3)
        }
        self.plan = ClusterPlan(tuple(self._plans.values()), directory)
        self.address = self.plan.bootstrap.split(",")[0]
        self._stack = stack
        self._nodes: dict[int, OwnNodes] = {}

    async def start(self, settings: Mapping[int, Mapping[str, str]], wall_ahead_ms: int = 0) -> None:
        """Start nodes with their own settings. Returns when every node lists the new brokers."""
        for node_id, own in settings.items():
            keys = {**BROKER_SETTINGS, **STEADY_SETTINGS, **own}
            self._nodes[node_id] = OwnNodes(self.plan, self._stack, self.plan.directory, keys, wall_ahead_ms)
        await asyncio.gather(*(self._nodes[each].start([self._plans[each]]) for each in settings))
        await self._until_listed()

    async def add_controllers(self, *node_ids: int) -> None:
        """Start learners."""
        first = f"{HOST}:{self._plans[1].node_port}"
        keys = {"controller.quorum.voters": "", "controller.quorum.bootstrap.servers": first}
        nodes = OwnNodes(self.plan, self._stack, self.plan.directory, keys)
        await nodes.start([NodePlan(each, "controller", reserve_port(), None) for each in node_ids])

    async def stop(self, node_id: int) -> None:
        """Stop a node. Unless the node is the controller, wait until no node lists it as active."""
        await self._nodes.pop(node_id).stop(self._plans[node_id])
        if node_id != 1:
            await self._until_listed()

    async def _until_listed(self) -> None:
        async def is_known_everywhere() -> bool:
            for node_id in self._nodes:
                address = f"{HOST}:{self._plans[node_id].kafka_port}"
                async with ClusterClient(
                    address, ClusterOptions(connect_timeout=PATIENCE, metadata_timeout=PATIENCE)
                ) as client:
                    if {each.node_id for each in await Admin(client).brokers() if not each.fenced} != set(
                        self._nodes
                    ):
                        return False
            return True

        await until(is_known_everywhere)


@pytest.fixture
async def own(
    tmp_path: Path, offline_cli: CommandRunner, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[OwnCluster]:
    """The cluster of `offline_cli`, not yet started."""
    async with AsyncExitStack() as stack:
        cluster = OwnCluster(stack, tmp_path)
        monkeypatch.setenv("KRAFT_BOOTSTRAP", cluster.address)
        monkeypatch.setenv("KRAFT_TIMEOUT", f"{PATIENCE}")
        yield cluster
