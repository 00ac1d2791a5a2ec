"""The one rule by which a fixture knows that a change has reached every broker.

A node answers a request for a change after the active controller has applied the change. The highest
metadata offset of any node therefore covers every change that was answered so far.
"""

from collections.abc import Iterable
from typing import Any

import aiohttp

from kraft.launch.local_cluster import HOST, NodePlan
from tests.waiting import until


async def applied_everywhere(nodes: Iterable[NodePlan]) -> None:
    """Wait until the brokers among `nodes` have applied all metadata that any of `nodes` has applied now.

    Nodes that are down, or whose `/status` demands a login, do not count. Leave out paused nodes.
    """
    ports = {node.node_id: node.node_port for node in nodes}
    async with aiohttp.ClientSession() as session:

        async def offsets(*roles: str) -> dict[tuple[int, str], int]:
            shown = {node_id: await _status(session, port) for node_id, port in ports.items()}
            return {
                (node_id, role): status[role]["metadata_offset"]
                for node_id, status in shown.items()
                for role in roles
                if role in status
            }

        newest = max((await offsets("controller", "broker")).values(), default=-1)
        await until(lambda: offsets("broker"), lambda seen: all(each >= newest for each in seen.values()))


async def _status(session: aiohttp.ClientSession, port: int) -> Any:
    try:
        async with session.get(f"http://{HOST}:{port}/status") as response:
            return await response.json() if response.ok else {}
    except aiohttp.ClientConnectionError:
        return {}
