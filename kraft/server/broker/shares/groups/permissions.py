"""Checks the groups and topics of requests about share groups."""

from collections import defaultdict, deque
from operator import attrgetter
from uuid import UUID

from msgspec.structs import replace

from kafkawire.access.acls import AclOperation, ResourceType
from kafkawire.authorized_operations import NOT_REQUESTED, bits
from kafkawire.protocol.share_groups.alter_share_group_offsets import (
    AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsResponse,
)
from kafkawire.protocol.share_groups.delete_share_group_offsets import (
    DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse,
)
from kafkawire.protocol.share_groups.describe_share_group_offsets import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse,
)
from kafkawire.protocol.share_groups.share_group_describe import (
    ShareGroupDescribeRequest,
    ShareGroupDescribeResponse,
)
from kafkawire.protocol.share_groups.share_group_heartbeat import (
    ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
)
from kafkawire.steps import Steps
from kraft.server.broker.access.items.groups import first_hidden
from kraft.server.broker.access.screening import Denial, Screening, partition_indexes, refuse_partitions
from kraft.server.stepping.steps import collect, collect_nested

_Described = ShareGroupDescribeResponse.DescribedGroup
_Offsets = DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponseGroup
_OffsetsTopic = _Offsets.DescribeShareGroupOffsetsResponseTopic


async def subscription(call: Screening, message: ShareGroupHeartbeatRequest) -> ShareGroupHeartbeatResponse:
    """Need DESCRIBE on every subscribed name."""
    if denial := await call.finish(first_hidden(call, message.subscribed_topic_names or ())):
        return ShareGroupHeartbeatResponse(error_code=denial.code, error_message=denial.message)
    response: ShareGroupHeartbeatResponse = await call.handle(message)
    return response


async def describe(call: Screening, message: ShareGroupDescribeRequest) -> ShareGroupDescribeResponse:
    """Need DESCRIBE on each group, and on every topic that is assigned in the group."""
    allowed, refused = await call.split(
        message.group_ids, lambda group: call.check(AclOperation.DESCRIBE, ResourceType.GROUP, group)
    )
    response: ShareGroupDescribeResponse = await call.handle(replace(message, group_ids=allowed))
    groups = await call.finish(collect(_Described(*denial, group) for group, denial in refused))
    response.groups = groups + await call.finish(
        collect_nested(_shown(call, group) for group in response.groups)
    )
    return response


def _shown(call: Screening, group: _Described) -> Steps[_Described]:
    assigned = (topic.topic_name for member in group.members for topic in member.assignment.topic_partitions)
    if denial := (yield from first_hidden(call, assigned)):
        return _Described(*denial, group.group_id)
    if group.authorized_operations != NOT_REQUESTED:
        group.authorized_operations = bits(call.operations(ResourceType.GROUP, group.group_id))
    return group


async def describe_offsets(
    call: Screening, message: DescribeShareGroupOffsetsRequest
) -> DescribeShareGroupOffsetsResponse:
    """Need DESCRIBE on each group, and on each topic. A request for all topics gets the visible topics."""
    groups, refused_groups = await call.split(
        message.groups, lambda group: call.check(AclOperation.DESCRIBE, ResourceType.GROUP, group.group_id)
    )
    asked = []
    refusals: dict[str, deque[list[_OffsetsTopic]]] = defaultdict(deque)
    for group in groups:
        allowed, refused = await call.split(
            group.topics or (), lambda topic: call.check_topic(AclOperation.DESCRIBE, topic.topic_name)
        )
        asked.append(group if group.topics is None else replace(group, topics=allowed))
        if refused:
            steps = refuse_partitions(
                refused,
                attrgetter("partitions"),
                lambda index, denial: _OffsetsTopic.DescribeShareGroupOffsetsResponsePartition(
                    index, -1, 0, -1, *denial
                ),
                lambda topic, partitions: _OffsetsTopic(topic.topic_name, None, partitions),
            )
            refusals[group.group_id].append(await call.finish(steps))
    response: DescribeShareGroupOffsetsResponse = await call.handle(replace(message, groups=asked))
    for described in response.groups:
        described.topics = await call.keep(
            described.topics, lambda topic: call.sees(ResourceType.TOPIC, topic.topic_name)
        )
        if refusals.get(described.group_id) and not described.error_code:
            described.topics += refusals[described.group_id].popleft()
    response.groups += await call.finish(
        collect(_Offsets(group.group_id, [], *denial) for group, denial in refused_groups)
    )
    return response


def _check_change(
    call: Screening, operation: AclOperation, group_id: str, topic: str, verb: str
) -> Denial | None:
    """Need READ on the topic. The check of the group only tells the audit log."""
    return call.check_topic(AclOperation.READ, topic) or call.check(
        operation, ResourceType.GROUP, group_id, f"{verb} the offsets of topic {topic}"
    )


async def alter_offsets(
    call: Screening, message: AlterShareGroupOffsetsRequest
) -> AlterShareGroupOffsetsResponse:
    """Need READ on each topic. A refused topic has its id in the response, as in Kafka."""

    def id_of(name: str) -> UUID | None:
        topic = call.context.metadata.image.topics.by_name.get(name)
        return None if topic is None else topic.topic_id

    allowed, refused = await call.split(
        message.topics,
        lambda topic: _check_change(call, AclOperation.READ, message.group_id, topic.topic_name, "set"),
    )
    response: AlterShareGroupOffsetsResponse = await call.handle(replace(message, topics=allowed))
    make = AlterShareGroupOffsetsResponse.AlterShareGroupOffsetsResponseTopic
    if not response.error_code:
        response.responses += await call.finish(
            refuse_partitions(
                refused,
                partition_indexes,
                lambda index, denial: make.AlterShareGroupOffsetsResponsePartition(index, *denial),
                lambda topic, partitions: make(topic.topic_name, id_of(topic.topic_name), partitions),
            )
        )
    return response


async def delete_offsets(
    call: Screening, message: DeleteShareGroupOffsetsRequest
) -> DeleteShareGroupOffsetsResponse:
    """Need READ on each topic."""
    allowed, refused = await call.split(
        message.topics,
        lambda topic: _check_change(call, AclOperation.DELETE, message.group_id, topic.topic_name, "delete"),
    )
    response: DeleteShareGroupOffsetsResponse = await call.handle(replace(message, topics=allowed))
    make = DeleteShareGroupOffsetsResponse.DeleteShareGroupOffsetsResponseTopic
    if not response.error_code:
        response.responses += await call.finish(
            collect(make(topic.topic_name, None, *denial) for topic, denial in refused)
        )
    return response
