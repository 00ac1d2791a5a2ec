"""Rules on ACLs."""

from collections.abc import Iterator

from kraft.admin.operations.access.acl_selection import Acl
from kraft.admin.operations.access.misread_names import misread_principal, misread_resource
from kraft.admin.operations.doctor.findings import Evidence, Finding, Severity
from kraft.admin.operations.safe_text import counted


def misread_acls(evidence: Evidence) -> Iterator[Finding]:
    """Finds ACLs with a name that reads like a list or a pattern, and that the brokers compare literally."""
    reasons = {
        acl: misreading.reason
        for acl in evidence.acls
        if (misreading := acl.misreading()) and not _may_be_meant(acl, evidence)
    }
    if reasons:
        severity: Severity = "warning" if any(acl.permission == "deny" for acl in reasons) else "note"
        summary = f"{counted(len(reasons), 'ACL')} with a name that matches nothing: a denial denies nothing."
        advice = "Create ACLs with the intended names, and delete these."
        subjects = tuple(dict.fromkeys(reasons.values()))
        yield Finding("acl-never-matches", severity, summary, subjects, advice, "kraft acls list")


def _may_be_meant(acl: Acl, evidence: Evidence) -> bool:
    """Whether the odd name is in use, or may be that of a certificate, such as `CN=*.example.org`."""
    in_use = [("group", group.group_id) for group in evidence.groups]
    in_use += [("transactional-id", name) for name in evidence.transactional_ids]
    has_odd_resource = acl.resource_name != "*" and any(
        acl.covers(kind, name) and misread_resource(kind, name, is_prefix=False) for kind, name in in_use
    )
    user = acl.principal.removeprefix("User:")
    has_odd_user = user in evidence.users and misread_principal(acl.principal) is not None
    return has_odd_resource or has_odd_user or "=" in acl.principal
