"""Decides whether a principal may do something, as Kafka's StandardAuthorizer does.

1. A super user may do everything. The brokers' own writer of Iceberg tables may read each topic, and no more.
2. A matching denial decides. No pattern outranks another, so a denial of `*` beats a grant by name.
3. A matching grant decides. Some grants imply DESCRIBE or DESCRIBE_CONFIGS; denials imply nothing.
4. If no ACL at all covers the resource, `allow.everyone.if.no.acl.found` decides.
5. Everything else is denied.
"""

from enum import Enum
from typing import Final, NamedTuple

import msgspec

from kafkawire.access.acls import (
    ANY_PRINCIPAL,
    WILDCARD,
    Acl,
    AclOperation,
    PatternType,
    Permission,
    ResourceType,
)
from kafkawire.access.hosts import host_matches
from kafkawire.access.index import AclIndex

_IMPLIED_BY: Final = {
    AclOperation.DESCRIBE: (AclOperation.READ, AclOperation.WRITE, AclOperation.DELETE, AclOperation.ALTER),
    AclOperation.DESCRIBE_CONFIGS: (AclOperation.ALTER_CONFIGS,),
}
TABLE_WRITER: Final = ("Node:iceberg-writer", "0.0.0.0")
"""The principal and the host of the brokers' writers of Iceberg tables. No client has this address."""
_ARBITRARY_NAME: Final = "hardcode"
"""The resource that Kafka tries first in `authorizeByResourceType`."""


class Reason(Enum):
    """The step that decided."""

    SUPER_USER = "super user"
    TABLE_WRITER = "the writer of Iceberg tables may read topics"
    DENIED_BY_ACL = "denied by an ACL"
    ALLOWED_BY_ACL = "allowed by an ACL"
    OPEN_RESOURCE = "the resource has no ACL"
    NO_GRANT = "no ACL allows it"


class Verdict(NamedTuple):
    """A decision, and the ACL that caused it if there is one."""

    allowed: bool
    reason: Reason
    acl: Acl | None = None


_SUPER_USER: Final = Verdict(True, Reason.SUPER_USER)
_OPEN_RESOURCE: Final = Verdict(True, Reason.OPEN_RESOURCE)
_NO_GRANT: Final = Verdict(False, Reason.NO_GRANT)


class Authorizer(msgspec.Struct, frozen=True, eq=False):
    """The ACLs, with the values of `super.users` and `allow.everyone.if.no.acl.found`.

    A principal is written `User:name`. A host is the client's IP address in any spelling.
    """

    acls: AclIndex
    super_users: frozenset[str] = frozenset()
    allow_everyone: bool = False

    def decide(
        self, principal: str, host: str, operation: AclOperation, resource_type: ResourceType, name: str
    ) -> Verdict:
        """Decide one operation on one resource."""
        if principal in self.super_users:
            return _SUPER_USER
        if (principal, host) == TABLE_WRITER:
            reads = resource_type is ResourceType.TOPIC and operation in (
                AclOperation.READ,
                AclOperation.DESCRIBE,
            )
            return Verdict(reads, Reason.TABLE_WRITER)
        patterns = self.acls.patterns_covering(resource_type, name)
        if not patterns and self.allow_everyone:
            return _OPEN_RESOURCE
        grant = None
        for pattern in patterns:
            for subject in (principal, ANY_PRINCIPAL):
                for acl in self.acls.of_subject(pattern, subject):
                    if _concerns(acl, operation) and host_matches(acl.host, host):
                        if acl.permission is Permission.DENY:
                            return Verdict(False, Reason.DENIED_BY_ACL, acl)
                        grant = grant or acl
        return _NO_GRANT if grant is None else Verdict(True, Reason.ALLOWED_BY_ACL, grant)

    def allows_any(
        self, principal: str, host: str, operation: AclOperation, resource_type: ResourceType
    ) -> bool:
        """Whether the operation is allowed on some resource of the type (`authorizeByResourceType`)."""
        if self.decide(principal, host, operation, resource_type, _ARBITRARY_NAME).allowed:
            return True
        own = [
            acl
            for subject in (principal, ANY_PRINCIPAL)
            for acl in self.acls.of_principal(subject)
            if acl.resource_type is resource_type
            and acl.operation in (operation, AclOperation.ALL)
            and host_matches(acl.host, host)
        ]
        denied = {(acl.pattern_type, acl.resource_name) for acl in own if acl.permission is Permission.DENY}
        if (PatternType.LITERAL, WILDCARD) in denied:
            return False
        return any(acl.permission is Permission.ALLOW and not _is_void(acl, denied) for acl in own)


def parse_super_users(text: str) -> frozenset[str]:
    """The principals of `super.users`, which semicolons separate."""
    return frozenset(filter(None, map(str.strip, text.split(";"))))


def _concerns(acl: Acl, operation: AclOperation) -> bool:
    return acl.operation in (operation, AclOperation.ALL) or (
        acl.permission is Permission.ALLOW and acl.operation in _IMPLIED_BY.get(operation, ())
    )


def _is_void(grant: Acl, denied: set[tuple[PatternType, str]]) -> bool:
    """Whether denials cover every resource of the grant."""
    name = grant.resource_name
    if grant.pattern_type is PatternType.LITERAL and name == WILDCARD:
        return False
    return (grant.pattern_type, name) in denied or any(
        (PatternType.PREFIXED, name[:length]) in denied for length in range(1, len(name) + 1)
    )
