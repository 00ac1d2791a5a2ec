"""Routes that list and explain ACLs, and preview their creation or deletion."""

from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from kraft.admin.console.api.call import ApiCall, PlanPreview
from kraft.admin.console.api.route import ResourceName, RouteArguments
from kraft.admin.operations.access import acls
from kraft.admin.operations.access.acl_selection import CLUSTER_NAME, Acl, AclSelection
from kraft.admin.operations.access.explanation import Explanation, explain_access
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.target import Target

_Names = Annotated[tuple[ResourceName, ...], Meta(max_length=10)]


class AclList(msgspec.Struct, frozen=True):
    """ACLs, sorted by principal."""

    acls: tuple[Acl, ...]


class _Selected(RouteArguments, frozen=True):
    principal: _Names = ()
    topic: Annotated[_Names, Meta(description="A name, a prefix like sales.*, or * for all.")] = ()
    group: _Names = ()
    transactional_id: _Names = ()
    cluster: bool = False

    @property
    def resources(self) -> list[tuple[str, str]]:
        named = {"topic": self.topic, "group": self.group, "transactional-id": self.transactional_id}
        resources = [(kind, name) for kind, names in named.items() for name in names]
        return resources + ([("cluster", CLUSTER_NAME)] if self.cluster else [])


class _Actions(_Selected, frozen=True):
    operation: Annotated[_Names, Meta(description="Kafka's operations, or producer or consumer.")] = ()
    host: Annotated[tuple[ResourceName, ...], Meta(max_length=4)] = ()


class _NewAcls(_Actions, frozen=True):
    permission: Literal["allow", "deny"] = "allow"


class _OldAcls(RouteArguments, frozen=True):
    acls: Annotated[tuple[Acl, ...], Meta(min_length=1, max_length=10_000)]


async def get_acls(call: ApiCall, given: _Selected) -> AclList:
    """List all ACLs, or those that apply to principals and resources, also by a wildcard or a prefix."""
    return AclList(await acls.list_acls(call.target, AclSelection(given.principal, given.resources)))


async def explain_acls(call: ApiCall, given: _Actions) -> Explanation:
    """Say whether a principal may do something, and which rule decides.

    Super users are known only with DESCRIBE_CONFIGS on the cluster.
    """
    asked = AclSelection(given.principal, given.resources, given.operation, given.host)
    return await explain_access(call.target, asked)


async def preview_acl_creation(call: ApiCall, given: _NewAcls) -> PlanPreview[AclList]:
    """Preview the ACLs for each combination of principals, resources, operations and hosts."""
    selection = AclSelection(given.principal, given.resources, given.operation, given.host, given.permission)
    return call.preview(AclList(selection.expand()), _create)


async def preview_acl_deletion(call: ApiCall, given: _OldAcls) -> PlanPreview[AclList]:
    """Preview the deletion of exactly these ACLs, as far as they exist."""
    existing = tuple(filter(set(given.acls).__contains__, await acls.list_acls(call.target)))
    if not existing:
        raise OperationError(FailureKind.NOT_FOUND, "no such ACL exists", "List the ACLs again.")
    return call.preview(AclList(existing), _delete)


async def _create(target: Target, plan: AclList) -> AclList:
    """Returns the ACLs that are new."""
    existing = set(await acls.list_acls(target))
    await acls.create_acls(target, plan.acls)
    return AclList(tuple(acl for acl in plan.acls if acl not in existing))


async def _delete(target: Target, plan: AclList) -> AclList:
    await acls.apply_acl_deletion(target, plan.acls)
    return plan
