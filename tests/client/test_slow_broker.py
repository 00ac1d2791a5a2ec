"""A broker that is slow to answer a new connection gets more time with each attempt."""

import asyncio
import contextlib
from pathlib import Path

from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.client.connections import dial_tcp
from kraft.launch.local_cluster import plan_cluster
from tests.own_nodes import OwnNodes
from tests.waiting import FAILED_REQUESTS, PATIENCE, until

CONNECT_TIMEOUT = 0.05


async def test_a_broker_that_never_answers_within_the_first_timeout_is_reached(tmp_path: Path) -> None:
    async def dial_slow_broker(make, host, port) -> None:
        await dial_tcp(make, host, port)
        transport = make()._transport
        transport.pause_reading()
        asyncio.get_running_loop().call_later(3 * CONNECT_TIMEOUT, transport.resume_reading)

    async with contextlib.AsyncExitStack() as stack:
        nodes = OwnNodes(plan_cluster(1, 1, tmp_path), stack, tmp_path, {})
        await nodes.start(nodes.plan.nodes)
        options = ClusterOptions(connect_timeout=CONNECT_TIMEOUT, metadata_timeout=PATIENCE)
        client = ClusterClient(nodes.plan.bootstrap, options, dial_slow_broker)
        stack.push_async_callback(client.close)
        await until(lambda: client.metadata([]), despite=FAILED_REQUESTS)
