"""DescribeAcls, CreateAcls and DeleteAcls (keys 29 to 31). Versions 1-3.

Changes are forwarded to the controller. The response waits until this broker obeys the change.
"""

from collections.abc import Sequence
from typing import Final

from msgspec.structs import astuple

from kafkawire.access.acls import AclFilter
from kafkawire.access.index import Pattern
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.security.create_acls import CreateAclsRequest, CreateAclsResponse
from kafkawire.protocol.security.delete_acls import DeleteAclsRequest, DeleteAclsResponse
from kafkawire.protocol.security.describe_acls import DescribeAclsRequest, DescribeAclsResponse
from kafkawire.steps import Steps
from kraft.server.broker.context import AdminContext
from kraft.server.broker.network.dispatch import Request
from kraft.server.stepping.steps import collect, collect_nested
from metadata.controller.commands.acl_commands import (
    AclCreation,
    AclResult,
    AclsReply,
    CreateAcls,
    DeleteAcls,
)

TIMEOUT: Final = 30.0
_NO_AUTHORIZER: Final = AclResult(ErrorCode.SECURITY_DISABLED, "No Authorizer is configured.")

_Resource = DescribeAclsResponse.DescribeAclsResource
_Filtered = DeleteAclsResponse.DeleteAclsFilterResult


class AclHandlers:
    """Handles the three requests, with a method for each."""

    def __init__(self, context: AdminContext) -> None:
        self._context = context

    def describe(self, request: Request, message: DescribeAclsRequest) -> Steps[DescribeAclsResponse]:
        """List the matching ACLs of this broker's metadata, by resource."""
        if not self._context.rights.enabled:
            return DescribeAclsResponse(0, _NO_AUTHORIZER.error_code, _NO_AUTHORIZER.error_message, [])
        wanted = AclFilter(*astuple(message))
        if wanted.has_unknown_code:
            return DescribeAclsResponse(0, ErrorCode.INVALID_REQUEST, "The filter has an unknown code.", [])
        resources: dict[Pattern, _Resource] = {}
        for acl in self._context.metadata.image.acls.candidates(wanted):
            if wanted.matches(acl):
                resource = resources.setdefault(acl[:3], _Resource(*acl[:3]))
                resource.acls.append(_Resource.AclDescription(*acl[3:]))
            yield
        return DescribeAclsResponse(error_message=None, resources=list(resources.values()))

    async def create(self, request: Request, message: CreateAclsRequest) -> CreateAclsResponse:
        """Create each valid ACL."""
        turns = self._context.turns
        creations = await turns.collect(AclCreation(*astuple(creation)) for creation in message.creations)
        results = await self._change(CreateAcls(tuple(creations)), len(creations))
        make = CreateAclsResponse.AclCreationResult
        return CreateAclsResponse(
            results=await turns.collect(make(result.error_code, result.error_message) for result in results)
        )

    async def delete(self, request: Request, message: DeleteAclsRequest) -> DeleteAclsResponse:
        """Delete the ACLs that match, and list them by filter."""
        turns = self._context.turns
        filters = await turns.collect(AclFilter(*astuple(acl_filter)) for acl_filter in message.filters)
        results = await self._change(DeleteAcls(tuple(filters)), len(filters))
        return DeleteAclsResponse(filter_results=await turns.finish(collect_nested(map(_filtered, results))))

    async def _change(self, command: CreateAcls | DeleteAcls, count: int) -> Sequence[AclResult]:
        if not self._context.rights.enabled:
            return [_NO_AUTHORIZER] * count
        try:
            reply = await self._context.controller.call(command, TIMEOUT)
        except KafkaError as error:
            return [AclResult(error.code, error.message or None)] * count
        assert isinstance(reply, AclsReply)
        offset = reply.offset
        await self._context.metadata.wait_until(lambda image: image.offset >= offset, TIMEOUT)
        return reply.results


def _filtered(result: AclResult) -> Steps[_Filtered]:
    deleted = yield from collect(_Filtered.DeleteAclsMatchingAcl(0, None, *acl) for acl in result.deleted)
    return _Filtered(result.error_code, result.error_message, deleted)
