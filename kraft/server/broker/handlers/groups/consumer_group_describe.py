"""ConsumerGroupDescribe (key 69): state and members of KIP-848 groups.

Versions 0-1. Version 1 also has each member's protocol.
"""

import uuid

from coordinator.group.consumer.commands import DescribedConsumer, DescribedConsumerGroup
from coordinator.group.consumer.members import PartitionSet, by_topic
from kafkawire.authorized_operations import NOT_REQUESTED, ON_GROUP, bits
from kafkawire.errors import KafkaError
from kafkawire.protocol.groups.consumer_group_describe import (
    ConsumerGroupDescribeRequest,
    ConsumerGroupDescribeResponse,
)
from kafkawire.steps import Steps
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.long_lists import process_each_id
from kraft.server.broker.network.dispatch import Request

_Group = ConsumerGroupDescribeResponse.DescribedGroup
_Member = _Group.Member
_Assignment = _Member.Assignment

_CLASSIC = 0
_CONSUMER = 1


class ConsumerGroupDescribeHandler:
    """Handles ConsumerGroupDescribe requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._groups = context.groups
        self._turns = context.turns

    async def __call__(
        self, request: Request, message: ConsumerGroupDescribeRequest
    ) -> ConsumerGroupDescribeResponse:
        groups = await process_each_id(
            message.group_ids,
            lambda group_id: self._describe(request, group_id, message.include_authorized_operations),
            request.connection,
        )
        return ConsumerGroupDescribeResponse(groups=groups)

    async def _describe(self, request: Request, group_id: str, include_operations: bool) -> _Group:
        try:
            self._groups.check_consumer_protocol()
            group = await self._groups.observe(
                group_id, lambda shard, *now: shard.describe_consumer(group_id, *now)
            )
        except KafkaError as error:
            group = DescribedConsumerGroup(group_id, error=error.code, message=error.message or None)
        members = await self._turns.finish(self._members(group), request.connection)
        return _Group(
            error_code=group.error,
            error_message=group.message,
            group_id=group.group_id,
            group_state=group.state,
            group_epoch=group.epoch,
            assignment_epoch=group.target_epoch,
            assignor_name=group.assignor,
            members=members,
            authorized_operations=bits(ON_GROUP) if include_operations and not group.error else NOT_REQUESTED,
        )

    def _members(self, group: DescribedConsumerGroup) -> Steps[list[_Member]]:
        members = []
        for member in group.members:
            members.append(self._member(member))
            yield
        return members

    def _member(self, described: DescribedConsumer) -> _Member:
        member = described.member
        return _Member(
            member_id=member.member_id,
            instance_id=member.instance_id,
            rack_id=member.rack_id,
            member_epoch=described.progress.epoch,
            client_id=member.client_id,
            client_host=member.client_host,
            subscribed_topic_names=list(member.topics),
            subscribed_topic_regex=member.regex or "",
            assignment=self._assignment(described.progress.owned),
            target_assignment=self._assignment(described.target),
            member_type=_CONSUMER if member.classic is None else _CLASSIC,
        )

    def _assignment(self, assignment: PartitionSet) -> _Assignment:
        named = [
            (self._groups.topics.name_of(topic_id), topic_id, partitions)
            for topic_id, partitions in by_topic(assignment).items()
        ]
        return _Assignment(
            topic_partitions=[
                _Assignment.TopicPartitions(
                    topic_id=uuid.UUID(bytes=topic_id), topic_name=topic, partitions=partitions
                )
                for topic, topic_id, partitions in named
                if topic is not None
            ]
        )
