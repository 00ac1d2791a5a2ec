"""ShareGroupDescribe (key 77): state and members of share groups. Version 1."""

from uuid import UUID

from coordinator.group.consumer.members import by_topic
from coordinator.group.share import assignor
from coordinator.group.share.group import Current, ShareMember
from kafkawire.authorized_operations import NOT_REQUESTED, ON_GROUP, bits
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.share_groups.share_group_describe import (
    ShareGroupDescribeRequest,
    ShareGroupDescribeResponse,
)
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.long_lists import process_each_id
from kraft.server.broker.network.dispatch import Request
from metadata.levels import require_share_groups

_Group = ShareGroupDescribeResponse.DescribedGroup
_Member = _Group.Member


class ShareGroupDescribeHandler:
    """Handles ShareGroupDescribe requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def __call__(
        self, request: Request, message: ShareGroupDescribeRequest
    ) -> ShareGroupDescribeResponse:
        operations = bits(ON_GROUP) if message.include_authorized_operations else NOT_REQUESTED
        groups = await process_each_id(
            message.group_ids, lambda group_id: self._describe(group_id, operations), request.connection
        )
        return ShareGroupDescribeResponse(groups=groups)

    async def _describe(self, group_id: str, operations: int) -> _Group:
        context = self._context
        try:
            require_share_groups(context.metadata.image)
            if not group_id:
                return _Group(ErrorCode.INVALID_GROUP_ID)
            group = await context.groups.observe(group_id, lambda shard, *_: shard.shares.describe(group_id))
        except KafkaError as error:
            return _Group(error.code, error.message or None, group_id)
        return _Group(
            group_id=group_id,
            group_state=group.state,
            group_epoch=group.epoch,
            assignment_epoch=group.target_epoch,
            assignor_name=assignor.NAME,
            members=await context.turns.collect(self._member(*member) for member in group.members),
            authorized_operations=operations,
        )

    def _member(self, member: ShareMember, current: Current) -> _Member:
        topics = [
            _Member.Assignment.TopicPartitions(UUID(bytes=topic_id), name, partitions)
            for topic_id, partitions in by_topic(current.assigned).items()
            if (name := self._context.groups.topics.name_of(topic_id)) is not None
        ]
        return _Member(
            member_id=member.member_id,
            rack_id=member.rack_id,
            member_epoch=current.epoch,
            client_id=member.client_id,
            client_host=member.client_host,
            subscribed_topic_names=list(member.topics),
            assignment=_Member.Assignment(topics),
        )
