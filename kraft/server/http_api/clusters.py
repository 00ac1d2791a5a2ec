"""Names the cluster as version 3 of the REST Proxy does. Its clients need the id for the produce route."""

from __future__ import annotations

import msgspec
from aiohttp import web

from kraft.server.http_api.call import RestCall


class ClusterV3(msgspec.Struct, frozen=True):
    """The cluster."""

    kind: str
    metadata: dict[str, str | None]
    cluster_id: str


class ClustersV3(msgspec.Struct, frozen=True):
    """A list of one cluster."""

    kind: str
    metadata: dict[str, str | None]
    data: list[ClusterV3]


async def describe_clusters(call: RestCall) -> web.StreamResponse:
    """Serve the list, or the cluster that the path names."""
    host, cluster_id = call.request.host.encode(errors="replace").decode(), call.context.cluster_id
    url = f"{call.request.scheme}://{host}/v3/clusters"
    own = ClusterV3(
        "KafkaCluster",
        {"self": f"{url}/{cluster_id}", "resource_name": f"crn:///kafka={cluster_id}"},
        cluster_id,
    )
    listed = ClustersV3("KafkaClusterList", {"self": url, "next": None}, [own])
    return await call.reply(own if "cluster_id" in call.path else listed)
