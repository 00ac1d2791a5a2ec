"""Finds out whether ACLs may hide a part of a listing. Brokers leave hidden names out without an error.

Only a principal that may describe every name may describe a made-up name. Nothing is created by asking.
"""

from typing import Final

from kafkawire.access.acls import ANY, AclOperation, PatternType, ResourceType
from kafkawire.apis import ApiKey
from kafkawire.authorized_operations import bits
from kafkawire.errors import ErrorCode
from kafkawire.frequent.metadata_client import MetadataRequest, MetadataResponse
from kafkawire.protocol.cluster.describe_cluster import DescribeClusterRequest, DescribeClusterResponse
from kafkawire.protocol.groups.describe_groups import DescribeGroupsRequest, DescribeGroupsResponse
from kafkawire.protocol.security.describe_acls import DescribeAclsRequest, DescribeAclsResponse
from kafkawire.protocol.topics.describe_topic_partitions import (
    DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsResponse,
)
from kafkawire.protocol.transactions.describe_transactions import (
    DescribeTransactionsRequest,
    DescribeTransactionsResponse,
)
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.requests import ask_any
from kraft.admin.operations.target import Target

MADE_UP: Final = "__kraft_permission_probe"
HIDDEN_TOPICS: Final = "topics on which you lack DESCRIBE are left out"
HIDDEN_GROUPS: Final = "groups on which you lack DESCRIBE are left out"
HIDDEN_TRANSACTIONS: Final = "transactional ids on which you lack DESCRIBE are left out"
HIDDEN_QUORUM: Final = "the controllers are not checked: you lack DESCRIBE on the cluster"


def denies_made_up(response: MetadataResponse) -> bool:
    """Whether the response to a request for MADE_UP is a denial."""
    return any(topic.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED for topic in response.topics)


async def hidden_topics(target: Target) -> tuple[str, ...]:
    """The gap in a list of topics, if there may be one."""
    try:
        got = await ask_any(target, ApiKey.METADATA, MetadataRequest((MADE_UP,)), MetadataResponse)
    except OperationError:
        return ()
    return (HIDDEN_TOPICS,) if denies_made_up(got) else ()


async def hidden_groups(target: Target) -> tuple[str, ...]:
    """The gap in a list of groups, if there may be one. DESCRIBE on the cluster lists all groups too."""
    try:
        request = DescribeGroupsRequest([MADE_UP])
        got = await ask_any(target, ApiKey.DESCRIBE_GROUPS, request, DescribeGroupsResponse)
        if all(group.error_code != ErrorCode.GROUP_AUTHORIZATION_FAILED for group in got.groups):
            return ()
        asking = DescribeClusterRequest(include_cluster_authorized_operations=True)
        cluster = await ask_any(target, ApiKey.DESCRIBE_CLUSTER, asking, DescribeClusterResponse)
    except OperationError:
        return ()
    return (HIDDEN_GROUPS,) if not cluster.authorized_operations else ()


async def hidden_transactions(target: Target) -> tuple[str, ...]:
    """The gap in a list of transactions, if there may be one."""
    try:
        request = DescribeTransactionsRequest([MADE_UP])
        got = await ask_any(target, ApiKey.DESCRIBE_TRANSACTIONS, request, DescribeTransactionsResponse)
    except OperationError:
        return ()
    codes = {state.error_code for state in got.transaction_states}
    return (HIDDEN_TRANSACTIONS,) if ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED in codes else ()


async def lacks_on_topic(target: Target, topic: str, operation: AclOperation) -> bool:
    """Whether the broker says that the principal lacks a permission. Trying would be logged as a denial."""
    request = DescribeTopicPartitionsRequest([DescribeTopicPartitionsRequest.TopicRequest(topic)], 1)
    try:
        got = await ask_any(
            target, ApiKey.DESCRIBE_TOPIC_PARTITIONS, request, DescribeTopicPartitionsResponse
        )
    except OperationError:
        return False
    granted = [described.topic_authorized_operations for described in got.topics]
    return any(operations > 0 and not operations & bits([operation]) for operations in granted)


async def has_acls(target: Target) -> bool:
    """Whether a broker has an authorizer. Raises OperationError."""
    request = DescribeAclsRequest(
        resource_type_filter=ResourceType.TOPIC,
        resource_name_filter=MADE_UP,
        pattern_type_filter=PatternType.LITERAL,
        principal_filter=None,
        host_filter=None,
        operation=ANY,
        permission_type=ANY,
    )
    got = await ask_any(target, ApiKey.DESCRIBE_ACLS, request, DescribeAclsResponse)
    return got.error_code != ErrorCode.SECURITY_DISABLED
