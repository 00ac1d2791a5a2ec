"""Enters a cluster through a broker or, with --bootstrap-controller, through a controller (KIP-919)."""

import argparse
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from cli.contexts.client_settings import ADDRESS, of_connections
from cli.image.tools.frame import PATIENCE, client_settings, connected
from kafkawire.apis import ApiKey
from kafkawire.protocol.cluster.describe_cluster import DescribeClusterRequest, DescribeClusterResponse
from kraft.admin.operations.errors import check
from kraft.admin.operations.requests import ask_any, retry_while_unavailable
from kraft.admin.operations.target import Target
from kraft.server.config import Address

CONTROLLERS: Final = 2
"""An endpoint type of DescribeCluster."""


@asynccontextmanager
async def entered(
    options: argparse.Namespace, *, with_fenced: bool = False
) -> AsyncIterator[tuple[Target, DescribeClusterResponse]]:
    """A target that can describe the quorum, and the cluster's brokers or controllers.

    A controller serves no metadata, so its target is not opened. Raises OperationError.
    """
    settings = client_settings(options)
    if options.bootstrap_server:
        async with connected(settings) as target:
            yield target, await _described(target, DescribeClusterRequest(include_fenced_brokers=with_fenced))
        return
    first = Target(of_connections(settings), timeout=PATIENCE)
    async with first.cluster:
        request = DescribeClusterRequest(endpoint_type=CONTROLLERS)
        cluster = await retry_while_unavailable(first, lambda: _described(first, request))
    active = [
        str(Address(broker.host, broker.port))
        for broker in cluster.brokers
        if broker.broker_id == cluster.controller_id
    ]
    target = Target(of_connections(settings | {ADDRESS: active[0]} if active else settings))
    async with target.cluster:
        yield target, cluster


async def _described(target: Target, request: DescribeClusterRequest) -> DescribeClusterResponse:
    cluster = await ask_any(target, ApiKey.DESCRIBE_CLUSTER, request, DescribeClusterResponse)
    check(cluster.error_code, cluster.error_message)
    return cluster
