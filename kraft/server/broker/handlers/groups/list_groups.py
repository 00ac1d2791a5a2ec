"""ListGroups (key 16): the groups that this broker coordinates.

Versions 0-5. Filters by state from version 4, and by type from version 5.
"""

from coordinator.group.commands import ListedGroup
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.groups.list_groups import ListGroupsRequest, ListGroupsResponse
from kafkawire.steps import Steps
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Request


class ListGroupsHandler:
    """Handles ListGroups requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._groups = context.groups
        self._turns = context.turns

    async def __call__(self, request: Request, message: ListGroupsRequest) -> ListGroupsResponse:
        try:
            groups = await self._groups.list(message.states_filter or (), message.types_filter or ())
        except KafkaError as error:
            return ListGroupsResponse(error_code=error.code, groups=[])
        listed = await self._turns.finish(self._listed(groups), request.connection)
        return ListGroupsResponse(error_code=ErrorCode.NONE, groups=listed)

    def _listed(self, groups: list[ListedGroup]) -> Steps[list[ListGroupsResponse.ListedGroup]]:
        listed = []
        for group in groups:
            listed.append(
                ListGroupsResponse.ListedGroup(
                    group_id=group.group_id,
                    protocol_type=group.protocol_type,
                    group_state=group.state,
                    group_type=group.kind,
                )
            )
            yield
        return listed
