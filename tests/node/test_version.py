"""Each node shows its version to operators, and to no client that does not ask."""

from contextlib import AsyncExitStack
from pathlib import Path

import aiohttp

from kafkawire.apis import ApiKey
from kafkawire.protocol.cluster.describe_cluster import DescribeClusterRequest
from kraft import __version__
from kraft.admin.operations.cluster.overview import describe_cluster
from kraft.admin.operations.target import Target
from kraft.launch.local_cluster import HOST, plan_cluster
from tests.own_nodes import OwnNodes
from tests.waiting import PATIENCE


async def test_each_node_shows_its_version(tmp_path: Path) -> None:
    plan = plan_cluster(1, 2, tmp_path)
    async with AsyncExitStack() as stack:
        await OwnNodes(plan, stack, tmp_path, {}).start(plan.nodes)
        target = await stack.enter_async_context(Target(plan.bootstrap, timeout=PATIENCE))
        http = await stack.enter_async_context(aiohttp.ClientSession())
        for node in plan.nodes:
            url = f"http://{HOST}:{node.node_port}"
            assert (await (await http.get(f"{url}/status")).json())["version"] == __version__
            metrics = await (await http.get(f"{url}/metrics?scope=node")).text()
            assert f'kraft_build_info{{version="{__version__}"}} 1' in metrics
        overview = await describe_cluster(target, PATIENCE)
        versions = {each.node_id: each.version for each in overview.nodes}
        assert versions == dict.fromkeys((1, 2, 101), __version__)
        plain = await target.cluster.call_any(ApiKey.DESCRIBE_CLUSTER, DescribeClusterRequest())
        assert plain.node_versions == []
