"""A node keeps the HTTP routes and JSON fields of 20c9c22."""

import aiohttp
import pytest

from kraft.launch.local_cluster import HOST
from tests.released.running_node import NODE_ID, RunningNode

pytestmark = pytest.mark.cluster

PARTITION = {
    "topic": str,
    "partition": int,
    "role": str,
    "leader_epoch": int,
    "log_start_offset": int,
    "high_watermark": int,
    "log_end_offset": int,
}
PAGES = {
    "/health": {"serving": bool},
    "/status": {
        "node_id": int,
        "cluster_id": str,
        "controller": {"active": bool, "leader_id": int, "term": int, "metadata_offset": int},
        "broker": {"serving": bool, "epoch": int, "metadata_offset": int, "partitions": [PARTITION]},
    },
}
PEER_ROUTES = {"/kraft/hello": "POST", "/kraft/proof": "POST", "/kraft/link": "GET"}


def types_of(value, released):
    """The types in a JSON value, limited to the released fields."""
    if isinstance(value, dict):
        return {name: types_of(each, released[name]) for name, each in value.items() if name in released}
    if isinstance(value, list):
        return [types_of(value[0], released[0])]
    return type(value)


async def test_routes_and_their_fields(node: RunningNode, topic: str) -> None:
    async with aiohttp.ClientSession(f"http://{node.listener}") as http:
        for path, released in PAGES.items():
            async with http.get(path) as response:
                assert types_of(await response.json(), released) == released
        async with http.get("/status") as response:
            partitions = (await response.json())["broker"]["partitions"]
            assert [each["role"] for each in partitions if each["topic"] == topic] == ["leader", "leader"]
        for path, method in PEER_ROUTES.items():
            async with http.request(method, path) as response:
                assert response.status in (400, 401, 403), f"{path} exists, and rejects an empty request"


def test_the_readiness_line(node: RunningNode) -> None:
    expected = {"node_id": NODE_ID, "node": [HOST, node.node_port], "kafka": [HOST, node.port]}
    assert node.ready.items() >= expected.items()
