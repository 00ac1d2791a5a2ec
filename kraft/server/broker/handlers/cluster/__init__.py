"""Requests about the cluster: brokers, quorum, features and API versions."""

from collections.abc import Mapping
from functools import partial

from kafkawire.apis import ApiKey
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.cluster.api_versions import api_versions
from kraft.server.broker.handlers.cluster.describe_cluster import DescribeClusterHandler
from kraft.server.broker.handlers.cluster.describe_quorum import DescribeQuorumHandler
from kraft.server.broker.handlers.cluster.metadata import MetadataHandler
from kraft.server.broker.handlers.cluster.private_call import PrivateCallHandler
from kraft.server.broker.handlers.cluster.raft_voters import RaftVoterHandlers
from kraft.server.broker.handlers.cluster.unregister_broker import UnregisterBrokerHandler
from kraft.server.broker.handlers.cluster.update_features import UpdateFeaturesHandler
from kraft.server.broker.network.dispatch import FrameHandler, MessageHandler


def frame_handlers(context: BrokerContext) -> Mapping[ApiKey, FrameHandler]:
    """Frequent requests: their handlers read and write the bytes themselves."""
    return {
        ApiKey.API_VERSIONS: partial(api_versions, context),
    }


def message_handlers(context: BrokerContext) -> Mapping[ApiKey, MessageHandler]:
    """Requests that are decoded as messages."""
    voters = RaftVoterHandlers(context.controller, context.cluster_id)
    return {
        ApiKey.METADATA: MetadataHandler(context),
        ApiKey.DESCRIBE_QUORUM: DescribeQuorumHandler(context),
        ApiKey.DESCRIBE_CLUSTER: DescribeClusterHandler(context),
        ApiKey.UPDATE_FEATURES: UpdateFeaturesHandler(context),
        ApiKey.UNREGISTER_BROKER: UnregisterBrokerHandler(context),
        ApiKey.ADD_RAFT_VOTER: voters.add,
        ApiKey.REMOVE_RAFT_VOTER: voters.remove,
        ApiKey.UNREGISTER_CONTROLLER: voters.unregister,
        ApiKey.PRIVATE_CALL: PrivateCallHandler(context),
    }
