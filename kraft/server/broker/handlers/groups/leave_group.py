"""LeaveGroup (key 13): removes members from a group. Versions 0-5, from version 3 several at once."""

from functools import partial

from coordinator.group.commands import LeaveGroup, MemberIdentity
from coordinator.group.consumer.groups import REMOVALS_PER_DECISION
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.groups.leave_group import LeaveGroupRequest, LeaveGroupResponse
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.long_lists import process_in_parts
from kraft.server.broker.network.dispatch import Request


class LeaveGroupHandler:
    """Handles LeaveGroup requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._groups = context.groups

    async def __call__(self, request: Request, message: LeaveGroupRequest) -> LeaveGroupResponse:
        try:
            members = await process_in_parts(
                message.members, REMOVALS_PER_DECISION, partial(self._leave, message.group_id)
            )
        except KafkaError as error:
            return LeaveGroupResponse(error_code=error.code)
        return LeaveGroupResponse(members=members)

    async def _leave(
        self, group_id: str, members: tuple[LeaveGroupRequest.MemberIdentity, ...]
    ) -> list[LeaveGroupResponse.MemberResponse]:
        """Remove members. For an unknown group, each member gets UNKNOWN_MEMBER_ID. Raises KafkaError."""
        identities = tuple(MemberIdentity(member.member_id, member.group_instance_id) for member in members)
        command = LeaveGroup(
            group_id, identities, next((member.reason for member in members if member.reason), "")
        )
        try:
            reply = await self._groups.submit(group_id, lambda shard, *now: shard.leave(command, *now))
            results = reply.members
        except KafkaError as error:
            if error.code is not ErrorCode.UNKNOWN_MEMBER_ID:
                raise
            results = tuple((member, error.code) for member in command.members)
        return [
            LeaveGroupResponse.MemberResponse(who.member_id, who.instance_id, code) for who, code in results
        ]
