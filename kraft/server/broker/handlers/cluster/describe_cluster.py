"""DescribeCluster (key 60): the cluster's id and brokers.

Versions 0-2; version 2 can include fenced brokers (KIP-700, KIP-919, KIP-1073).
"""

from kafkawire.authorized_operations import ON_CLUSTER
from kafkawire.errors import ErrorCode
from kafkawire.protocol.cluster.describe_cluster import DescribeClusterRequest, DescribeClusterResponse
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Request
from kraft.version import __version__

BROKERS = 1
CONTROLLERS = 2


class DescribeClusterHandler:
    """Handles DescribeCluster requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    def __call__(self, request: Request, message: DescribeClusterRequest) -> DescribeClusterResponse:
        context = self._context
        if message.endpoint_type != BROKERS:
            known = message.endpoint_type == CONTROLLERS
            return DescribeClusterResponse(
                error_code=ErrorCode.MISMATCHED_ENDPOINT_TYPE
                if known
                else ErrorCode.UNSUPPORTED_ENDPOINT_TYPE,
                error_message="this is a broker's endpoint" if known else "unknown endpoint type",
                endpoint_type=BROKERS,
                cluster_id=context.cluster_id,
                brokers=[],
            )
        brokers = []
        image = context.metadata.image
        listener = self._advertised(request.connection.session.listener)
        registered = sorted(image.brokers.items())
        for broker in [
            broker for _, broker in registered if not broker.fenced or message.include_fenced_brokers
        ]:
            endpoint = broker.endpoint(listener)
            if endpoint is not None:
                brokers.append(
                    DescribeClusterResponse.DescribeClusterBroker(
                        broker_id=broker.broker_id,
                        host=endpoint.host,
                        port=endpoint.port,
                        rack=broker.rack,
                        is_fenced=broker.fenced,
                    )
                )
        return DescribeClusterResponse(
            error_code=0,
            error_message=None,
            endpoint_type=BROKERS,
            cluster_id=context.cluster_id,
            controller_id=context.node_id if brokers else -1,
            brokers=brokers,
            authorized_operations=ON_CLUSTER if message.include_cluster_authorized_operations else None,
            node_versions=self._versions() if message.include_node_versions else [],
            shared_machines=self._shared_machines() if message.include_node_versions else [],
        )

    def _shared_machines(self) -> list[DescribeClusterResponse.BrokerMachine]:
        """The brokers of the machines that run several processes."""
        brokers = self._context.metadata.image.brokers.values()
        shared = {broker.process_of for broker in brokers}
        return [
            DescribeClusterResponse.BrokerMachine(broker_id=broker.broker_id, machine=broker.machine)
            for broker in brokers
            if broker.machine in shared
        ]

    def _versions(self) -> list[DescribeClusterResponse.NodeVersion]:
        """The versions of this broker and of the controllers that it has a link to."""
        known = {node_id: peer.version for node_id, peer in self._context.controller.peers.items()}
        known[self._context.node_id] = __version__
        return [
            DescribeClusterResponse.NodeVersion(node_id=node_id, version=version)
            for node_id, version in known.items()
            if version
        ]

    def _advertised(self, listener: str) -> str:
        """Replace a dynamically added listener, which has no endpoints, by the first advertised listener."""
        own = self._context.metadata.image.brokers.get(self._context.node_id)
        if own is None or own.endpoint(listener) is not None:
            return listener
        return next((endpoint.listener for endpoint in own.endpoints), listener)
