"""Lists, creates and deletes ACLs."""

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.protocol.security.create_acls import CreateAclsRequest, CreateAclsResponse
from kafkawire.protocol.security.delete_acls import DeleteAclsRequest, DeleteAclsResponse
from kafkawire.protocol.security.describe_acls import DescribeAclsRequest, DescribeAclsResponse
from kraft.admin.operations.access.acl_selection import (
    OPERATIONS,
    PATTERNS,
    PERMISSIONS,
    RESOURCE_TYPES,
    Acl,
    AclSelection,
)
from kraft.admin.operations.errors import FailureKind, OperationError, check, invalid
from kraft.admin.operations.requests import ask_any, ask_brokers, ask_controller, wait_until_visible
from kraft.admin.operations.target import Target

_ANY: Final = 1
_ALL_ACLS: Final = DescribeAclsRequest(
    resource_type_filter=_ANY,
    resource_name_filter=None,
    pattern_type_filter=_ANY,
    principal_filter=None,
    host_filter=None,
    operation=_ANY,
    permission_type=_ANY,
)


async def list_acls(target: Target, selection: AclSelection | None = None) -> tuple[Acl, ...]:
    """All ACLs, or the ACLs that apply to the selected principals and resources."""
    response = await ask_any(target, ApiKey.DESCRIBE_ACLS, _ALL_ACLS, DescribeAclsResponse)
    _check(response.error_code, response.error_message, "DESCRIBE")
    return tuple(sorted(filter((selection or AclSelection()).is_affected_by, _acls(response))))


async def has_authorizer(target: Target, brokers: Sequence[int]) -> dict[int, bool]:
    """Whether each responding broker enforces ACLs. The request matches no ACL, and may be denied."""
    request = DescribeAclsRequest(
        resource_type_filter=_ANY,
        resource_name_filter=None,
        pattern_type_filter=_ANY,
        principal_filter="User:",
        host_filter=None,
        operation=_ANY,
        permission_type=_ANY,
    )
    requests = dict.fromkeys(brokers, request)
    asked = await ask_brokers(target, ApiKey.DESCRIBE_ACLS, requests, DescribeAclsResponse)
    return {
        broker: response.error_code != ErrorCode.SECURITY_DISABLED
        for broker, response in asked.responses.items()
    }


async def create_acls(target: Target, acls: Sequence[Acl]) -> None:
    """Create the ACLs that do not exist yet."""
    request = CreateAclsRequest([CreateAclsRequest.AclCreation(*codes_of(acl)) for acl in acls])
    response = await ask_controller(
        target,
        ApiKey.CREATE_ACLS,
        request,
        CreateAclsResponse,
        codes=lambda got: (result.error_code for result in got.results),
    )
    _check_all([(result.error_code, result.error_message) for result in response.results], "created")
    await _wait_until(target, set(acls).issubset)


async def plan_acl_deletion(target: Target, selection: AclSelection) -> tuple[Acl, ...]:
    """The ACLs that match exactly. A wider ACL, by a wildcard or a prefix, stays."""
    if not selection.principals and not selection.resources:
        raise invalid(
            "neither a principal nor a resource was specified", "Pass --principal or a resource like --topic."
        )
    acls = tuple(filter(selection.matches, await list_acls(target)))
    if not acls:
        raise OperationError(FailureKind.NOT_FOUND, "no ACL matches", "See `kraft acls list`.")
    return acls


async def apply_acl_deletion(target: Target, acls: Sequence[Acl]) -> None:
    """Delete exactly these ACLs."""
    request = DeleteAclsRequest([DeleteAclsRequest.DeleteAclsFilter(*codes_of(acl)) for acl in acls])
    response = await ask_controller(
        target,
        ApiKey.DELETE_ACLS,
        request,
        DeleteAclsResponse,
        codes=lambda got: (result.error_code for result in got.filter_results),
    )
    results = (
        result.matching_acls[0] if result.matching_acls else result for result in response.filter_results
    )
    _check_all([(result.error_code, result.error_message) for result in results], "deleted")
    await _wait_until(target, set(acls).isdisjoint)


async def _wait_until(target: Target, shows: Callable[[list[Acl]], bool]) -> None:
    """Wait until the brokers show a change.

    A refusal ends the wait, because the change may have revoked the caller's own permission.
    """
    await wait_until_visible(
        target,
        ApiKey.DESCRIBE_ACLS,
        _ALL_ACLS,
        DescribeAclsResponse,
        lambda got: bool(got.error_code) or shows(_acls(got)),
    )


def _check(code: int, message: str | None, needs: str) -> None:
    if code == ErrorCode.SECURITY_DISABLED:
        raise OperationError(
            FailureKind.UNSUPPORTED,
            "the cluster has no authorizer, so every client may do everything",
            "Set authorizer.class.name on the nodes; `kraft-node dev --secure` shows how.",
            ErrorCode.SECURITY_DISABLED,
        )
    check(code, message, needs=needs)


def _check_all(results: Sequence[tuple[int, str | None]], verb: str) -> None:
    done = f"{sum(not code for code, _ in results)} of {len(results)} ACLs were {verb}"
    for code, message in results:
        _check(code, f"{done}: {message or 'the controller refused the others'}", "ALTER")


def codes_of(acl: Acl) -> tuple[int, str, int, str, str, int, int]:
    """The fields of a creation and of a filter, which have the same order."""
    return (
        _code(RESOURCE_TYPES, acl.resource_type),
        acl.resource_name,
        _code(PATTERNS, acl.pattern),
        acl.principal,
        acl.host,
        _code(OPERATIONS, acl.operation),
        _code(PERMISSIONS, acl.permission),
    )


def _acls(response: DescribeAclsResponse) -> list[Acl]:
    return [
        Acl(
            principal=acl.principal,
            resource_type=_word(RESOURCE_TYPES, resource.resource_type),
            resource_name=resource.resource_name,
            pattern=_word(PATTERNS, resource.pattern_type),
            permission=_word(PERMISSIONS, acl.permission_type),
            operation=_word(OPERATIONS, acl.operation),
            host=acl.host,
        )
        for resource in response.resources
        for acl in resource.acls
    ]


def _code(table: Mapping[str, int], word: str) -> int:
    return table.get(word) or int(word)


def _word(table: Mapping[str, int], code: int) -> str:
    return next((word for word, word_code in table.items() if word_code == code), str(code))
