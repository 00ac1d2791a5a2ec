"""LeaveGroup (key 13): take members out of a group. Versions 0-5, from version 3 several at once."""

from __future__ import annotations

from coordinator.group.commands import LeaveGroup, LeaveReply, MemberIdentity
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.groups.leave_group import LeaveGroupRequest, LeaveGroupResponse
from kraft.broker.context import BrokerContext
from kraft.broker.network.dispatch import Request


class LeaveGroupHandler:
    """Handles LeaveGroup requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._groups = context.groups

    async def __call__(self, request: Request, message: LeaveGroupRequest) -> LeaveGroupResponse:
        command = LeaveGroup(
            message.group_id,
            tuple(MemberIdentity(each.member_id, each.group_instance_id) for each in message.members),
        )
        try:
            reply = await self._groups.submit(
                command.group_id, lambda shard, *now: shard.leave(command, *now)
            )
        except KafkaError as error:
            reply = _refused(command, error.code)
        members = [
            LeaveGroupResponse.MemberResponse(
                member_id=who.member_id, group_instance_id=who.instance_id, error_code=code
            )
            for who, code in reply.members
        ]
        return LeaveGroupResponse(error_code=reply.error, members=members)


def _refused(command: LeaveGroup, code: ErrorCode) -> LeaveReply:
    """Build the error reply. For an unknown group, each member gets UNKNOWN_MEMBER_ID."""
    if code is ErrorCode.UNKNOWN_MEMBER_ID:
        return LeaveReply(ErrorCode.NONE, tuple((each, code) for each in command.members))
    return LeaveReply(code)
