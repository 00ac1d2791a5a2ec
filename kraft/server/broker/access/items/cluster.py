"""Checks Metadata and DescribeCluster. Every client may learn the brokers."""

from collections.abc import Iterable
from uuid import UUID

from msgspec.structs import replace

from kafkawire.access.acls import CLUSTER_NAME, AclOperation, ResourceType
from kafkawire.encoded_topics import with_operations
from kafkawire.errors import ErrorCode
from kafkawire.priorities import split_priority
from kafkawire.private.table import PRIVATE_CALLS
from kafkawire.protocol.cluster.describe_cluster import DescribeClusterRequest, DescribeClusterResponse
from kafkawire.protocol.cluster.metadata import MetadataRequest, MetadataResponse
from kafkawire.protocol.cluster.private_call import PrivateCallRequest
from kafkawire.steps import Steps
from kafkawire.versions.admin import metadata_by_id
from kraft.server.broker.access.screening import Screening
from kraft.server.security.audit import AuditedAction
from metadata.image import INTERNAL_TOPICS

_Asked = MetadataRequest.MetadataRequestTopic
_Topic = MetadataResponse.MetadataResponseTopic


async def describe_cluster(call: Screening, message: DescribeClusterRequest) -> DescribeClusterResponse:
    """Show the client's own authorized operations."""
    response: DescribeClusterResponse = await call.handle(message)
    if response.authorized_operations is not None:
        response.authorized_operations = _cluster_operations(call)
    return response


async def metadata(call: Screening, message: MetadataRequest) -> MetadataResponse:
    """Need DESCRIBE on each topic, and CREATE on the cluster or on a topic that the request would create."""
    refused: list[_Topic] = []
    if message.topics is None:
        response: MetadataResponse = await call.handle(message)
        response.topics = await call.keep(
            response.topics, lambda topic: call.sees(ResourceType.TOPIC, topic.name or "")
        )
    elif not metadata_by_id(call.request.version) and any(map(_is_by_id, message.topics)):
        invalid: MetadataResponse = await call.handle(replace(message, allow_auto_topic_creation=False))
        return invalid
    else:
        described, created, refused = await call.finish(_sort_topics(call, message, message.topics))
        # Only the topics in `created` may be created, even if another topic is deleted meanwhile.
        new = (await call.handle(replace(message, topics=created))).topics if created else []
        response = await call.handle(replace(message, topics=described, allow_auto_topic_creation=False))
        response.topics += new
    if message.include_topic_authorized_operations:
        await call.finish(_put_operations(call, response.topics))
    if response.authorized_operations is not None:
        response.authorized_operations = _cluster_operations(call)
    response.topics += refused
    return response


def _sort_topics(
    call: Screening, message: MetadataRequest, topics: Iterable[_Asked]
) -> Steps[tuple[list[_Asked], list[_Asked], list[_Topic]]]:
    """The topics to describe, the topics to create, and the results of the refused topics.

    A topic whose logs are still being opened exists, and so needs no CREATE.
    """
    creates = message.allow_auto_topic_creation and call.context.configuration.auto_create_topics
    described = []
    created = []
    refused = []
    seen: set[UUID | str | None] = set()
    for asked in topics:
        yield
        if (key := asked.topic_id or asked.name) in seen:
            continue
        seen.add(key)
        name = None if _is_by_id(asked) else asked.name
        if name is not None and not creates and _is_hidden_unused_priority(call, name):
            refused.append(_Topic(ErrorCode.TOPIC_AUTHORIZATION_FAILED, name, asked.topic_id))
        elif denial := call.check_topic(
            AclOperation.DESCRIBE, call.name_of(asked.topic_id) if name is None else name
        ):
            refused.append(_Topic(denial.code, name, asked.topic_id))
        elif name is None or not creates or name in call.broker.replicas.topics:
            described.append(asked)
        elif call.check_cluster_or_topic(AclOperation.CREATE, name, f"create topic {name} automatically"):
            refused.append(_Topic(ErrorCode.TOPIC_AUTHORIZATION_FAILED, name, None, name in INTERNAL_TOPICS))
        else:
            created.append(asked)
    return described, created, refused


def _is_hidden_unused_priority(call: Screening, name: str) -> bool:
    """Whether the audit log omits a denial. Each worker looks for all priority topics of its topics."""
    topic, priority = split_priority(name)
    return (
        priority != 0
        and name not in call.broker.metadata.image.topics
        and call.sees(ResourceType.TOPIC, topic)
        and not call.sees(ResourceType.TOPIC, name)
    )


def _is_by_id(asked: _Asked) -> bool:
    return asked.name is None or asked.topic_id is not None


def _put_operations(call: Screening, topics: list[_Topic]) -> Steps[None]:
    for index, topic in enumerate(topics):
        operations = None if topic.name is None else call.operations(ResourceType.TOPIC, topic.name)
        topics[index] = with_operations(topic, call.request.version, operations)
        yield


def _cluster_operations(call: Screening) -> frozenset[AclOperation]:
    if call.check(AclOperation.DESCRIBE, ResourceType.CLUSTER, CLUSTER_NAME):
        return frozenset()
    return call.operations(ResourceType.CLUSTER, CLUSTER_NAME)


def private_call(_: Screening, message: PrivateCallRequest) -> AuditedAction | None:
    """The permission of the named call. An unknown name needs ALTER."""
    call = PRIVATE_CALLS.get(message.name)
    if call is not None and call.is_checked_by_handler:
        return None
    return AuditedAction(
        AclOperation.ALTER if call is None else call.needs, ResourceType.CLUSTER, CLUSTER_NAME
    )
