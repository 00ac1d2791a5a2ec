"""DeleteGroups (key 42): deletes groups without members, and their offsets. Versions 0-3."""

from kafkawire.errors import KafkaError
from kafkawire.protocol.groups.delete_groups import DeleteGroupsRequest, DeleteGroupsResponse
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.long_lists import process_each_id
from kraft.server.broker.network.dispatch import Request


class DeleteGroupsHandler:
    """Handles DeleteGroups requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._groups = context.groups
        self._share_groups = context.shares.groups

    async def __call__(self, request: Request, message: DeleteGroupsRequest) -> DeleteGroupsResponse:
        results = await process_each_id(message.groups_names, self._delete, request.connection)
        return DeleteGroupsResponse(results=results)

    async def _delete(self, group_id: str) -> DeleteGroupsResponse.DeletableGroupResult:
        try:
            await (self._share_groups if self._groups.is_share(group_id) else self._groups).delete(group_id)
        except KafkaError as error:
            return DeleteGroupsResponse.DeletableGroupResult(group_id, error.code, error.message or None)
        return DeleteGroupsResponse.DeletableGroupResult(group_id)
