"""SyncGroup (key 14): returns a member's assignment, which the group's leader provides.

Versions 0-5; version 5 also names the protocol that the member expects.
"""

from coordinator.group.commands import SyncGroup, SyncReply
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.groups.sync_group import SyncGroupRequest, SyncGroupResponse
from kafkawire.versions.groups import names_protocol
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Request


class SyncGroupHandler:
    """Handles SyncGroup requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._groups = context.groups

    async def __call__(self, request: Request, message: SyncGroupRequest) -> SyncGroupResponse:
        try:
            reply = await self._sync(request, message)
        except KafkaError as error:
            reply = SyncReply(error.code)
        return SyncGroupResponse(
            error_code=reply.error,
            protocol_type=reply.protocol_type,
            protocol_name=reply.protocol,
            assignment=reply.assignment,
        )

    async def _sync(self, request: Request, message: SyncGroupRequest) -> SyncReply:
        if names_protocol(request.version) and None in (message.protocol_type, message.protocol_name):
            raise KafkaError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
        command = SyncGroup(
            group_id=message.group_id,
            generation=message.generation_id,
            member_id=message.member_id,
            instance_id=message.group_instance_id,
            protocol_type=message.protocol_type,
            protocol=message.protocol_name,
            assignments={
                assignment.member_id: bytes(assignment.assignment) for assignment in message.assignments
            },
        )
        reply: SyncReply = await self._groups.submit(
            command.group_id, lambda shard, *now: shard.sync(command, *now)
        )
        return reply
