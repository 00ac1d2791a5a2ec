"""Creates and deletes ACLs, as Kafka's `AclControlManager` does.

A long request is committed in several steps. Denials are created first and deleted last, so no state in
between allows what is forbidden both before and after the request.
"""

from collections.abc import Sequence
from typing import Final

from kafkawire.access.acls import CLUSTER_NAME, Acl, Permission, ResourceType
from kafkawire.access.hosts import network_of
from kafkawire.errors import ErrorCode, KafkaError
from metadata.controller.commands.acl_commands import (
    AclCreation,
    AclResult,
    AclsReply,
    CreateAcls,
    DeleteAcls,
)
from metadata.controller.decision import (
    ITEMS_PER_STEP,
    MAX_ITEMS,
    Decision,
    DecisionSteps,
    Progress,
    View,
    shorten_message,
    step_is_full,
)
from metadata.controller.settings.cluster_version import require_security_records
from metadata.records import AccessControlEntryRecord, MetadataRecord, RemoveAccessControlEntryRecord

MAX_ACLS: Final = 100_000
"""ACLs in a cluster. Every node keeps them in memory."""
LONGEST_TEXT: Final = 1024
"""Characters of an ACL's resource name, principal or host."""
_COMPARISONS_PER_STEP: Final = 5000


def create_acls(view: View, command: CreateAcls) -> DecisionSteps[AclsReply]:
    """Create each valid ACL that does not exist yet."""
    require_security_records(view.image, "An ACL")
    results: list[AclResult] = []
    new: dict[Acl, None] = {}
    for number, creation in enumerate(command.creations):
        if step_is_full(number):
            view = yield ()
        try:
            acl = _validated(creation)
        except KafkaError as error:
            results.append(AclResult(error.code, shorten_message(error)))
            continue
        results.append(AclResult())
        if acl not in view.image.acls:
            new[acl] = None
    if len(view.image.acls) + len(new) > MAX_ACLS:
        raise KafkaError(ErrorCode.POLICY_VIOLATION, f"A cluster may have at most {MAX_ACLS} ACLs.")
    ordered = sorted(new, key=lambda acl: acl.permission is Permission.ALLOW)
    return (yield from _commit(view, list(map(AccessControlEntryRecord, ordered)), results))


def delete_acls(view: View, command: DeleteAcls) -> DecisionSteps[AclsReply]:
    """Delete the ACLs that match the filters when the command arrives. Too many matches delete nothing."""
    acls = view.image.acls
    results: list[AclResult] = []
    comparisons = 0
    matches = 0
    for number, wanted in enumerate(command.filters):
        if step_is_full(number):
            view = yield ()
        if wanted.has_unknown_code:
            results.append(AclResult(ErrorCode.INVALID_REQUEST, "The filter has an unknown code."))
            continue
        found: list[Acl] = []
        for acl in acls.candidates(wanted):
            if wanted.matches(acl):
                found.append(acl)
            comparisons += 1
            if comparisons % _COMPARISONS_PER_STEP == 0:
                view = yield ()
        matches += len(found)
        if matches > MAX_ITEMS:
            raise _invalid(f"Cannot remove more than {MAX_ITEMS} acls in a single delete operation.")
        results.append(AclResult(deleted=tuple(found)))
    deleted = dict.fromkeys(acl for result in results for acl in result.deleted)
    ordered = sorted(deleted, key=lambda acl: acl.permission is Permission.DENY)
    return (yield from _commit(view, list(map(RemoveAccessControlEntryRecord, ordered)), results))


def _commit(
    view: View, records: Sequence[MetadataRecord], results: list[AclResult]
) -> DecisionSteps[AclsReply]:
    while len(records) > ITEMS_PER_STEP:
        view = yield Progress(records[:ITEMS_PER_STEP], AclsReply(tuple(results)))
        records = records[ITEMS_PER_STEP:]
    return Decision(records, AclsReply(tuple(results), view.image.offset + len(records)))


def _validated(creation: AclCreation) -> Acl:
    name = creation.resource_name
    principal = creation.principal
    host = creation.host
    try:
        acl = Acl.from_codes(*creation)
    except ValueError as error:
        raise _invalid(f"{error}.") from None
    if max(map(len, (name, principal, host))) > LONGEST_TEXT:
        raise _invalid(f"A resource name, principal or host may have at most {LONGEST_TEXT} characters.")
    if acl.resource_type is ResourceType.CLUSTER and name != CLUSTER_NAME:
        raise _invalid(f"The only valid name for the CLUSTER resource is {CLUSTER_NAME}")
    if not name or not host:
        raise _invalid("The resource name and the host must not be empty.")
    if ":" not in principal:
        raise _invalid(f"The principal {principal!r} has no type. Write User:{principal}.")
    if "/" in host and network_of(host) is None:
        raise _invalid(f"The host {host!r} is not a network such as 10.0.0.0/8.")
    return acl


def _invalid(message: str) -> KafkaError:
    return KafkaError(ErrorCode.INVALID_REQUEST, message)
