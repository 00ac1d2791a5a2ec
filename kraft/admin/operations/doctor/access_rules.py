"""Rules on ACLs."""

from collections.abc import Iterator

from kraft.admin.operations.access.acl_selection import Acl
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
    """Whether the odd name is that of a group, or may be that of a certificate, as `CN=*.example.org`."""
    has_odd_group = acl.resource_name != "*" and any(
        acl.covers("group", group.group_id) and set(group.group_id) & set(",*?|^ ")
        for group in evidence.groups
    )
    return has_odd_group or "=" in acl.principal
