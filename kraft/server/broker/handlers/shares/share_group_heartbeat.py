"""ShareGroupHeartbeat (key 76): a member of a share group joins, stays or leaves. Version 1."""

from uuid import UUID

from coordinator.group.consumer.members import by_topic
from coordinator.group.share.commands import ShareHeartbeat
from kafkawire.errors import KafkaError
from kafkawire.protocol.share_groups.share_group_heartbeat import (
    ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
)
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Request
from metadata.levels import require_share_groups

_Assignment = ShareGroupHeartbeatResponse.Assignment


class ShareGroupHeartbeatHandler:
    """Handles ShareGroupHeartbeat requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def __call__(
        self, request: Request, message: ShareGroupHeartbeatRequest
    ) -> ShareGroupHeartbeatResponse:
        topics = message.subscribed_topic_names
        command = ShareHeartbeat(
            message.group_id,
            message.member_id,
            message.member_epoch,
            None if topics is None else tuple(topics),
            message.rack_id,
            request.header.client_id or "",
            f"/{request.connection.session.address[0]}",
        )
        try:
            require_share_groups(self._context.metadata.image)
            reply = await self._context.shares.groups.heartbeat(command)
        except KafkaError as error:
            return ShareGroupHeartbeatResponse(error_code=error.code, error_message=error.message or None)
        response = ShareGroupHeartbeatResponse(
            member_id=message.member_id, member_epoch=reply.epoch, heartbeat_interval_ms=reply.interval_ms
        )
        if reply.assignment is not None:
            assigned = by_topic(reply.assignment).items()
            response.assignment = _Assignment(
                await self._context.turns.collect(
                    _Assignment.TopicPartitions(UUID(bytes=topic_id), partitions)
                    for topic_id, partitions in assigned
                )
            )
        return response
