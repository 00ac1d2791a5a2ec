"""DescribeGroups (key 15): state and members of classic groups. Versions 0-6.

An unknown group, or a group of another type, has the state "Dead". Version 6 also reports an error
(KIP-1043).
"""

from coordinator.group.commands import DescribedGroup
from kafkawire.authorized_operations import ON_GROUP
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.groups.describe_groups import DescribeGroupsRequest, DescribeGroupsResponse
from kafkawire.steps import Steps
from kafkawire.versions.groups import describes_missing_group
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.long_lists import process_each_id
from kraft.server.broker.network.dispatch import Request

_Group = DescribeGroupsResponse.DescribedGroup
_Member = _Group.DescribedGroupMember


class DescribeGroupsHandler:
    """Handles DescribeGroups requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._groups = context.groups
        self._turns = context.turns

    async def __call__(self, request: Request, message: DescribeGroupsRequest) -> DescribeGroupsResponse:
        groups = await process_each_id(
            message.groups,
            lambda group_id: self._describe(request, group_id, message.include_authorized_operations),
            request.connection,
        )
        return DescribeGroupsResponse(groups=groups)

    async def _describe(self, request: Request, group_id: str, include_operations: bool) -> _Group:
        try:
            group = await self._groups.observe(group_id, lambda shard, *now: shard.describe(group_id, *now))
        except KafkaError as error:
            group = DescribedGroup(group_id, "", error=error.code)
        missing = group.error is ErrorCode.GROUP_ID_NOT_FOUND
        hidden = missing and not describes_missing_group(request.version)
        code = ErrorCode.NONE if hidden else group.error
        members = await self._turns.finish(self._members(group), request.connection)
        return _Group(
            error_code=code,
            error_message=f"Group {group_id} not found." if missing and not hidden else None,
            group_id=group_id,
            group_state=group.state,
            protocol_type=group.protocol_type,
            protocol_data=group.protocol,
            members=members,
            authorized_operations=ON_GROUP if include_operations and not code else None,
        )

    def _members(self, group: DescribedGroup) -> Steps[list[_Member]]:
        members = []
        for member in group.members:
            members.append(
                _Member(
                    member_id=member.member_id,
                    group_instance_id=member.instance_id,
                    client_id=member.client_id,
                    client_host=member.client_host,
                    member_metadata=member.metadata,
                    member_assignment=member.assignment,
                )
            )
            yield
        return members
