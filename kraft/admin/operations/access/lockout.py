"""Recognizes a change of ACLs after which the caller cannot change ACLs again."""

from collections.abc import Sequence
from typing import NamedTuple

from kraft.admin.operations.access.acl_selection import CLUSTER_NAME, Acl
from kraft.admin.operations.access.acls import list_acls
from kraft.admin.operations.access.explanation import authorizer_settings, explain
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.target import Target


class Lockout(NamedTuple):
    """A lockout is not certain if the brokers hide their super users."""

    reason: str
    is_certain: bool


async def find_lockout(
    target: Target, *, created: Sequence[Acl] = (), deleted: Sequence[Acl] = ()
) -> Lockout | None:
    """Whether the user of a login by password loses ALTER on the cluster, from every host."""
    login = target.user_name
    if not login or not any(acl.resource_type == "cluster" for acl in (*created, *deleted)):
        return None
    try:
        before = await list_acls(target)
    except OperationError:
        return None  # the change itself reports a denial or a missing authorizer
    after = sorted({*before, *created}.difference(deleted))
    settings, doubts = await authorizer_settings(target)
    action = Acl(
        principal=f"User:{login}",
        resource_type="cluster",
        resource_name=CLUSTER_NAME,
        pattern="literal",
        permission="allow",
        operation="alter",
        host="*",
    )
    could, can = (
        any(decision.allowed for decision in explain([action], acls, settings)) for acls in (before, after)
    )
    if can or not could:
        return None
    reason = f"{login}, the user that this command is logged in as, loses the permission to change ACLs"
    return Lockout(reason + (", unless the user is a super user" if doubts else ""), not doubts)
