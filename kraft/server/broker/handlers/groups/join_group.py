"""JoinGroup (key 11): joins a group, or rejoins in a rebalance. Versions 0-9.

The response waits until all members have joined or the rebalance times out. From version 4 a new member first
gets its id with MEMBER_ID_REQUIRED, and retries with that id.
"""

import asyncio

from coordinator.group.commands import JoinGroup, JoinReply, Protocol
from kafkawire.errors import KafkaError
from kafkawire.protocol.groups.join_group import JoinGroupRequest, JoinGroupResponse
from kafkawire.versions.groups import requires_member_id, skips_assignment
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Request


class JoinGroupHandler:
    """Handles JoinGroup requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._groups = context.groups
        self._static_turn = asyncio.Lock()

    async def __call__(self, request: Request, message: JoinGroupRequest) -> JoinGroupResponse:
        command = JoinGroup(
            group_id=message.group_id,
            member_id=message.member_id,
            instance_id=message.group_instance_id,
            client_id=request.header.client_id or "",
            # Java's format of an address without a host name.
            client_host=f"/{request.connection.session.address[0]}",
            session_timeout_ms=message.session_timeout_ms,
            rebalance_timeout_ms=message.rebalance_timeout_ms,
            protocol_type=message.protocol_type,
            protocols=tuple(
                Protocol(protocol.name, bytes(protocol.metadata)) for protocol in message.protocols
            ),
            requires_member_id=requires_member_id(request.version),
            skips_assignment=skips_assignment(request.version),
            reason=message.reason or "",
        )
        if command.instance_id is not None and not command.member_id:
            # Each restart of a static member rewrites its whole group. Admit one restart per loop pass.
            async with self._static_turn:
                await asyncio.sleep(0)
        try:
            reply = await self._groups.submit(command.group_id, lambda shard, *now: shard.join(command, *now))
        except KafkaError as error:
            reply = JoinReply(error.code, command.member_id)
        make = JoinGroupResponse.JoinGroupResponseMember
        return JoinGroupResponse(
            error_code=reply.error,
            generation_id=reply.generation,
            protocol_type=reply.protocol_type,
            protocol_name=reply.protocol,
            leader=reply.leader,
            skip_assignment=reply.skip_assignment,
            member_id=reply.member_id,
            members=[
                make(
                    member_id=member.member_id, group_instance_id=member.instance_id, metadata=member.metadata
                )
                for member in reply.members
            ],
        )
