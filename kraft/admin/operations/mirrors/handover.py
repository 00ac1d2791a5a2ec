"""Compares the two sites of a reversal in everything but their records.

`old` is the site that becomes the standby, and `new` is the active site. Functions raise OperationError.
"""

from collections.abc import Collection, Iterator, Sequence
from typing import Final

import msgspec

from kafkawire.access.acls import ANY_PRINCIPAL
from kafkawire.private.mirrors import MirrorSettings
from kraft.admin.operations.access.acl_selection import CLUSTER_NAME, Acl
from kraft.admin.operations.access.acls import list_acls
from kraft.admin.operations.access.explanation import authorizer_settings, explain
from kraft.admin.operations.access.quotas import QuotaHolder, list_quotas
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.mirrors.obstacles import some_of
from kraft.admin.operations.target import Target

_MIRROR_NEEDS_ON_CLUSTER: Final = ("describe", "describe-configs")
_MIRROR_NEEDS_ON_TOPICS: Final = ("read", "describe-configs")


class QuotaChange(msgspec.Struct, frozen=True):
    """A limit at the old site, and at the active site. None is a limit that is not set."""

    entity: QuotaHolder
    key: str
    before: float | None
    after: float | None


class AccessChanges(msgspec.Struct, frozen=True):
    """The changes that give the old site the active site's ACLs and quotas. `gaps` name unknown parts."""

    deleted_acls: tuple[Acl, ...] = ()
    created_acls: tuple[Acl, ...] = ()
    quotas: tuple[QuotaChange, ...] = ()
    gaps: tuple[str, ...] = ()

    @property
    def count(self) -> int:
        return len(self.deleted_acls) + len(self.created_acls) + len(self.quotas)


async def compare_access(new: Target, old: Target, settings: MirrorSettings) -> AccessChanges:
    """Compare the ACLs and the quotas, as far as the mirror copies them."""
    deleted: list[Acl] = []
    created: list[Acl] = []
    quotas: list[QuotaChange] = []
    gaps = []
    try:
        if settings.acls:
            before = set(await list_acls(old))
            after = set(await list_acls(new))
            deleted = sorted(before - after)
            created = sorted(after - before)
    except OperationError as error:
        if error.kind is not FailureKind.UNSUPPORTED:  # a site without an authorizer
            gaps.append(f"the ACLs of the two sites are not compared: {error.reason}")
    try:
        if settings.quotas:
            old_limits = await _limits(old)
            new_limits = await _limits(new)
            quotas = [
                QuotaChange(*quota, old_limits.get(quota), new_limits.get(quota))
                for quota in old_limits | new_limits
                if old_limits.get(quota) != new_limits.get(quota)
            ]
    except OperationError as error:
        gaps.append(f"the quotas of the two sites are not compared: {error.reason}")
    return AccessChanges(tuple(deleted), tuple(created), tuple(quotas), tuple(gaps))


async def _limits(site: Target) -> dict[tuple[QuotaHolder, str], float]:
    return {
        (quotas.entity, key): limit
        for quotas in await list_quotas(site)
        for key, limit in quotas.limits.items()
    }


async def lockout_warnings(
    old: Target, changes: AccessChanges, mirror_user: str, topics: Collection[str]
) -> list[str]:
    """A warning for each right at the old site that an operator, or a switch back, would miss."""
    if not changes.deleted_acls and not changes.created_acls:
        return []
    before = await list_acls(old)
    after = sorted({*before, *changes.created_acls}.difference(changes.deleted_acls))
    settings, doubts = await authorizer_settings(old)
    exception = ", unless that is a super user" if doubts else ""
    return [
        f"at {old.address}, {loss}{exception}. To keep that permission, grant it at this cluster."
        for loss in lost_rights(before, after, settings, mirror_user, topics)
    ]


def lost_rights(
    before: Sequence[Acl],
    after: Sequence[Acl],
    settings: dict[str, str],
    mirror_user: str,
    topics: Collection[str],
) -> Iterator[str]:
    """The operators who lose the cluster, and the rights that a mirror's user loses.

    A login by certificate or token does not reveal its principal. So every principal of the cluster's ACLs
    counts as an operator, and `User:*` stands for all others. `settings` are those of the authorizer.
    """

    def is_lost(principal: str, operation: str, resource_type: str, name: str) -> bool:
        action = Acl(
            principal=principal,
            resource_type=resource_type,
            resource_name=name,
            pattern="literal",
            permission="allow",
            operation=operation,
            host="*",
        )
        could, can = (
            any(decision.allowed for decision in explain([action], acls, settings))
            for acls in (before, after)
        )
        return could and not can

    changed = set(before).symmetric_difference(after)
    operators = {acl.principal for acl in (*before, *after) if acl.resource_type == "cluster"}
    for principal in sorted({*operators, ANY_PRINCIPAL}):
        if is_lost(principal, "alter", "cluster", CLUSTER_NAME):
            yield f"{principal} loses ALTER on the cluster"
    if not mirror_user:
        return
    login = f"User:{mirror_user}"
    for operation in _MIRROR_NEEDS_ON_CLUSTER:
        if is_lost(login, operation, "cluster", CLUSTER_NAME):
            yield f"the mirror's login {login} loses {_in_capitals(operation)} on the cluster"
    affected = [name for name in topics if any(acl.covers("topic", name) for acl in changed)]
    for operation in _MIRROR_NEEDS_ON_TOPICS:
        names = [name for name in affected if is_lost(login, operation, "topic", name)]
        if names:
            yield f"the mirror's login {login} loses {_in_capitals(operation)} on {some_of(names)}"


def _in_capitals(operation: str) -> str:
    return operation.upper().replace("-", "_")
