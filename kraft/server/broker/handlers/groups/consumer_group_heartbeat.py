"""ConsumerGroupHeartbeat (key 68): a KIP-848 member joins, stays or leaves, and gets its assignment.

Versions 0-1. From version 1 the client generates its member id, and may subscribe by regular expression.
"""

import uuid
from collections.abc import Awaitable
from contextlib import suppress

from coordinator.group.consumer.commands import ConsumerHeartbeat
from coordinator.group.consumer.members import PartitionSet, by_topic
from coordinator.patterns import compiling
from coordinator.work import in_steps
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.groups.consumer_group_heartbeat import (
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
)
from kafkawire.steps import Steps
from kafkawire.versions.groups import names_itself
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Request

_NO_TOPIC = bytes(16)


class ConsumerGroupHeartbeatHandler:
    """Handles ConsumerGroupHeartbeat requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._groups = context.groups
        self._turns = context.turns
        self._rights = context.rights

    def __call__(
        self, request: Request, message: ConsumerGroupHeartbeatRequest
    ) -> Awaitable[ConsumerGroupHeartbeatResponse]:
        return self._beat(request, message)

    async def _beat(
        self, request: Request, message: ConsumerGroupHeartbeatRequest
    ) -> ConsumerGroupHeartbeatResponse:
        topics = message.subscribed_topic_names
        command = ConsumerHeartbeat(
            message.group_id,
            message.member_id,
            message.member_epoch,
            message.instance_id,
            message.rack_id,
            message.rebalance_timeout_ms,
            None if topics is None else tuple(topics),
            message.subscribed_topic_regex,
            message.server_assignor,
            _owned(message.topic_partitions),
            request.header.client_id or "",
            # Java's format of an address without a host name.
            f"/{request.connection.session.address[0]}",
            names_itself(request.version),
            self._rights.topic_filter(request) if self._rights.enabled else None,
        )
        if command.regex:
            with suppress(KafkaError):  # the shard finds the result in the cache, and orders the errors
                await self._turns.finish(in_steps(compiling(command.regex)), request.connection)
        try:
            reply = await self._groups.consumer_heartbeat(command)
        except KafkaError as error:
            return ConsumerGroupHeartbeatResponse(error_code=error.code, error_message=error.message or None)
        assignment = None
        if reply.assignment is not None:
            assignment = await self._turns.finish(_assignment(reply.assignment), request.connection)
        return ConsumerGroupHeartbeatResponse(
            error_code=ErrorCode.NONE,
            member_id=reply.member_id,
            member_epoch=reply.epoch,
            heartbeat_interval_ms=reply.interval_ms,
            assignment=assignment,
        )


def _assignment(assigned: PartitionSet) -> Steps[ConsumerGroupHeartbeatResponse.Assignment]:
    make = ConsumerGroupHeartbeatResponse.Assignment
    topics = []
    for topic_id, partitions in by_topic(assigned).items():
        topics.append(make.TopicPartitions(topic_id=uuid.UUID(bytes=topic_id), partitions=partitions))
        yield
    return make(topic_partitions=topics)


def _owned(topics: list[ConsumerGroupHeartbeatRequest.TopicPartitions] | None) -> PartitionSet | None:
    if topics is None:
        return None
    return frozenset(
        (_NO_TOPIC if topic.topic_id is None else topic.topic_id.bytes, partition)
        for topic in topics
        for partition in topic.partitions
    )
