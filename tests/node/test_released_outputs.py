"""A running node keeps the HTTP routes and JSON fields that a release has offered."""

from __future__ import annotations

import json
from pathlib import Path

import aiohttp

from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.local_cluster import HOST, LocalCluster, plan_cluster
from kraft.readiness import NodeAddresses, ready_line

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
PEER_ROUTES = {"/kraft/hello": "POST", "/kraft/proof": "POST", "/kraft/link": "GET", "/rpc/fetch": "POST"}


def types_of(value, released):
    """The types in a JSON value, limited to the released fields."""
    if isinstance(value, dict):
        return {name: types_of(each, released[name]) for name, each in value.items() if name in released}
    if isinstance(value, list):
        return [types_of(each, released[0]) for each in value]
    return type(value)


async def test_routes_and_their_fields(tmp_path: Path) -> None:
    plan = plan_cluster(1, 1, tmp_path)
    url = f"http://{HOST}:{plan.nodes[0].node_port}"
    async with (
        LocalCluster(plan) as nodes,
        ClusterClient(plan.bootstrap) as client,
        aiohttp.ClientSession(url) as http,
    ):
        await nodes.start()
        await Admin(client).create_topic("orders", partitions=1)
        for path, released in PAGES.items():
            async with http.get(path) as response:
                assert types_of(await response.json(), released) == released
        async with http.get("/status") as response:
            assert (await response.json())["broker"]["partitions"][0]["role"] == "leader"
        for path, method in PEER_ROUTES.items():
            async with http.request(method, path) as response:
                assert response.status in (400, 401, 403), f"{path} exists, and rejects an empty request"


def test_the_readiness_line() -> None:
    line = ready_line(NodeAddresses(1, ("a", 9093), ("b", 9092)))
    fields = json.loads(line.removeprefix("KRAFT READY "))
    assert fields.items() >= {"node_id": 1, "node": ["a", 9093], "kafka": ["b", 9092]}.items()
