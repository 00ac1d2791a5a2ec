"""The requests that a controller serves: those that Kafka's admin client sends with `bootstrap.controllers`.

The handlers and permissions are the brokers', except for ApiVersions and DescribeCluster. A standby
controller forwards changes to the active controller, where Kafka's would answer NOT_CONTROLLER.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final

from kafkawire.access.acls import AclOperation
from kafkawire.apis import APIS, ApiKey
from kafkawire.authorized_operations import ON_CLUSTER
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.messages import decode_request, encode_response
from kafkawire.protocol.cluster.api_versions import ApiVersionsResponse
from kafkawire.protocol.cluster.describe_cluster import DescribeClusterRequest, DescribeClusterResponse
from kraft.server.broker.access import refusals
from kraft.server.broker.access.declarations import Permission, WholeRequest, on_cluster
from kraft.server.broker.access.gate import PermissionGate
from kraft.server.broker.access.items.cluster import describe_cluster
from kraft.server.broker.access.permissions import PERMISSIONS
from kraft.server.broker.context import AdminContext
from kraft.server.broker.handlers.cluster.api_versions import api_versions_error, with_features
from kraft.server.broker.handlers.cluster.describe_cluster import BROKERS, CONTROLLERS
from kraft.server.broker.handlers.cluster.describe_quorum import TIMEOUT, DescribeQuorumHandler
from kraft.server.broker.handlers.cluster.raft_voters import RaftVoterHandlers
from kraft.server.broker.handlers.cluster.unregister_broker import UnregisterBrokerHandler
from kraft.server.broker.handlers.cluster.update_features import UpdateFeaturesHandler
from kraft.server.broker.handlers.configs.describe_configs import DescribeConfigsHandler
from kraft.server.broker.handlers.configs.incremental_alter_configs import IncrementalAlterConfigsHandler
from kraft.server.broker.handlers.security.acls import AclHandlers
from kraft.server.broker.handlers.security.without_sasl import WithoutSasl
from kraft.server.broker.handlers.topics.alter_partition_reassignments import (
    AlterPartitionReassignmentsHandler,
)
from kraft.server.broker.handlers.topics.list_partition_reassignments import ListPartitionReassignmentsHandler
from kraft.server.broker.network.dispatch import Dispatcher, MessageHandler, Request
from metadata.levels import finalized

_PERMISSIONS: Final[Mapping[ApiKey, Permission]] = {
    **PERMISSIONS,
    # As in Kafka, only those who may change the cluster learn the controllers.
    ApiKey.DESCRIBE_CLUSTER: WholeRequest(
        (on_cluster(AclOperation.ALTER),), refusals.plain, then=describe_cluster
    ),
}


class AdminRequests:
    """The handlers of one controller. `voters` returns the addresses of the voters that this node knows."""

    def __init__(
        self,
        context: AdminContext,
        voters: Callable[[], Mapping[int, tuple[str, int]]],
        on_failure: Callable[[BaseException], None],
    ) -> None:
        self._context = context
        self._voters = voters
        handlers = self._handlers()
        self._keys = sorted({ApiKey.API_VERSIONS, *handlers})
        gate = PermissionGate(context, _PERMISSIONS)
        framed = {ApiKey.API_VERSIONS: self.api_versions}
        self.dispatcher = Dispatcher(framed, handlers, gate, context.turns, on_failure, self._keys)

    def _handlers(self) -> dict[ApiKey, MessageHandler]:
        context = self._context
        acls = AclHandlers(context)
        unsecured = WithoutSasl()
        voters = RaftVoterHandlers(context.controller, context.cluster_id)
        return {
            ApiKey.SASL_HANDSHAKE: unsecured.sasl_handshake,
            ApiKey.SASL_AUTHENTICATE: unsecured.sasl_authenticate,
            ApiKey.DESCRIBE_CLUSTER: self._describe_cluster,
            ApiKey.DESCRIBE_QUORUM: DescribeQuorumHandler(context),
            ApiKey.ADD_RAFT_VOTER: voters.add,
            ApiKey.REMOVE_RAFT_VOTER: voters.remove,
            ApiKey.UNREGISTER_CONTROLLER: voters.unregister,
            ApiKey.UNREGISTER_BROKER: UnregisterBrokerHandler(context),
            ApiKey.UPDATE_FEATURES: UpdateFeaturesHandler(context),
            ApiKey.DESCRIBE_CONFIGS: DescribeConfigsHandler(context),
            ApiKey.INCREMENTAL_ALTER_CONFIGS: IncrementalAlterConfigsHandler(context),
            ApiKey.DESCRIBE_ACLS: acls.describe,
            ApiKey.CREATE_ACLS: acls.create,
            ApiKey.DELETE_ACLS: acls.delete,
            ApiKey.ALTER_PARTITION_REASSIGNMENTS: AlterPartitionReassignmentsHandler(context),
            ApiKey.LIST_PARTITION_REASSIGNMENTS: ListPartitionReassignmentsHandler(context),
        }

    def api_versions(self, request: Request) -> Sequence[bytes]:
        """Respond with this port's requests, and the cluster's features."""
        key = ApiKey.API_VERSIONS
        image = self._context.metadata.image
        code = api_versions_error(self._context, decode_request(key, request.version, request.body))
        response = ApiVersionsResponse(code)
        if not code:
            response.api_keys = [
                response.ApiVersion(api_key, APIS[api_key].advertised_min, APIS[api_key].max_version)
                for api_key in self._keys
            ]
            response = with_features(response, request.version, finalized(image).items(), image.offset)
        return [encode_response(key, request.version, request.header.correlation_id, response)]

    async def _describe_cluster(self, _: Request, message: DescribeClusterRequest) -> DescribeClusterResponse:
        respond = partial(
            DescribeClusterResponse, endpoint_type=CONTROLLERS, cluster_id=self._context.cluster_id
        )
        if message.endpoint_type == BROKERS:
            text = "this is a controller's endpoint"
            return respond(error_code=ErrorCode.MISMATCHED_ENDPOINT_TYPE, error_message=text)
        if message.endpoint_type != CONTROLLERS:
            text = "unknown endpoint type"
            return respond(error_code=ErrorCode.UNSUPPORTED_ENDPOINT_TYPE, error_message=text)
        leader_id, controllers = await self._controllers()
        make = DescribeClusterResponse.DescribeClusterBroker
        return respond(
            error_code=0,
            error_message=None,
            controller_id=leader_id if leader_id in controllers else -1,
            brokers=[make(node_id, *address, None) for node_id, address in sorted(controllers.items())],
            authorized_operations=ON_CLUSTER if message.include_cluster_authorized_operations else None,
        )

    async def _controllers(self) -> tuple[int, Mapping[int, tuple[str, int]]]:
        """The active controller or -1, and the addresses of the voters and learners."""
        try:
            quorum = await self._context.controller.describe_quorum(TIMEOUT)
        except KafkaError:
            return -1, self._voters()
        # A learner may have a voter's id. The voter's address wins, since only a voter can be active.
        known = (*(observer for observer in quorum.observers if observer.is_learner), *quorum.voters)
        return quorum.leader_id, {
            controller.node_id: (controller.host, controller.port) for controller in known
        }
