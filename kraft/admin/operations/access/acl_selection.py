"""ACLs in Kafka's words, and the selection that creates or finds them."""

from collections.abc import Sequence
from typing import Final

import msgspec

from kafkawire.access.acls import CLUSTER_NAME as CLUSTER_NAME  # noqa: PLC0414 - callers name it with the selection
from kafkawire.access.acls import AclOperation
from kafkawire.access.hosts import java_address
from kafkawire.authorized_operations import ON_CLUSTER, ON_GROUP, ON_TOPIC
from kraft.admin.operations.access.misread_names import (
    Misreading,
    misread_host,
    misread_principal,
    misread_resource,
)
from kraft.admin.operations.errors import invalid, suggestion

RESOURCE_TYPES: Final = {
    "topic": 2,
    "group": 3,
    "cluster": 4,
    "transactional-id": 5,
    "delegation-token": 6,
    "user": 7,
}
PATTERNS: Final = {"literal": 3, "prefixed": 4}
PERMISSIONS: Final = {"deny": 2, "allow": 3}
OPERATIONS: Final = {member.name.lower().replace("_", "-"): member.value for member in AclOperation}

POSSIBLE: Final[dict[str, frozenset[int]]] = {
    "topic": ON_TOPIC,
    "group": ON_GROUP,
    "cluster": ON_CLUSTER,
    "transactional-id": frozenset(OPERATIONS[name] for name in ("write", "describe", "two-phase-commit")),
}
ROLES: Final[dict[str, dict[str, tuple[str, ...]]]] = {
    "producer": {"topic": ("write", "describe", "create"), "transactional-id": ("write", "describe")},
    "consumer": {"topic": ("read", "describe"), "group": ("read",)},
}
"""The operations of a role by resource type, as in kafka-acls.sh."""


class Acl(msgspec.Struct, frozen=True, order=True):
    """One ACL, with the words of this module's tables. A code that has no word is given in digits."""

    principal: str
    resource_type: str
    resource_name: str
    pattern: str
    permission: str
    operation: str
    host: str

    def covers(self, resource_type: str, name: str) -> bool:
        """Whether the ACL applies to a resource: by name, by prefix, or by the wildcard."""
        if self.pattern == "prefixed":
            return self.resource_type == resource_type and name.startswith(self.resource_name)
        return self.resource_type == resource_type and self.resource_name in (name, "*")

    def misreading(self) -> Misreading | None:
        """The first name that reads like a list, a pattern or another name, but is compared literally."""
        return (
            misread_host(self.host)
            or misread_principal(self.principal)
            or misread_resource(self.resource_type, self.resource_name, is_prefix=self.pattern == "prefixed")
        )


class AclSelection(msgspec.Struct, frozen=True):
    """Selects every combination of its parts. In a search, an empty part matches all ACLs.

    A resource is (type, name), and a name like `orders*` is a prefix. `operations` may have roles.
    """

    principals: Sequence[str] = ()
    resources: Sequence[tuple[str, str]] = ()
    operations: Sequence[str] = ()
    hosts: Sequence[str] = ()
    permission: str | None = None

    def __post_init__(self) -> None:
        known = [*ROLES, *OPERATIONS]
        for name in self.operations:
            if name not in known:
                advice = suggestion(name, known) or f"Choose from {', '.join(known)}."
                raise invalid(f"{name!r} is not an operation", advice)
        if "" in (*self.principals, *self.hosts, *(name for _, name in self.resources)):
            raise invalid("a principal, host or resource has an empty name", "Give a name, or '*' for all.")

    def expand(self) -> tuple[Acl, ...]:
        """The ACLs to create. By default, they allow access from every host."""
        if not (self.principals and self.resources and self.operations):
            advice = "Pass --principal, --operation, and --topic, --group, --transactional-id or --cluster."
            raise invalid("an ACL needs a principal, an operation and a resource", advice)
        for resource_type, _ in self.resources:
            self._check_operations(resource_type)
        acls = {
            Acl(_principal(principal), kind, *_pattern(name), self.permission or "allow", operation, host)
            for principal in self.principals
            for kind, name in self.resources
            for operation in self._operations_on(kind)
            for host in self._stored_hosts() or ("*",)
        }
        ordered = tuple(sorted(acls))
        for misreading in filter(None, map(Acl.misreading, ordered)):
            raise invalid(*misreading)
        return ordered

    def matches(self, acl: Acl) -> bool:
        """Whether the ACL has exactly a selected principal and a selected resource."""
        return (
            (not self.principals or acl.principal in map(_principal, self.principals))
            and (
                not self.resources
                or any(
                    (acl.resource_type, acl.resource_name, acl.pattern) == (kind, *_pattern(name))
                    for kind, name in self.resources
                )
            )
            and (not self.operations or acl.operation in self._operations_on(acl.resource_type))
            and (not self.hosts or acl.host in (*self.hosts, *self._stored_hosts()))
            and self.permission in (None, acl.permission)
        )

    def is_affected_by(self, acl: Acl) -> bool:
        """Whether the ACL applies to a selected principal and resource, also by a wildcard or a prefix."""
        return (not self.principals or acl.principal in ("User:*", *map(_principal, self.principals))) and (
            not self.resources or any(acl.covers(*resource) for resource in self.resources)
        )

    def _operations_on(self, resource_type: str) -> list[str]:
        return [
            operation
            for name in self.operations
            for operation in (ROLES[name].get(resource_type, ()) if name in ROLES else (name,))
        ]

    def _stored_hosts(self) -> list[str]:
        return [java_address(host) or host for host in self.hosts]

    def _check_operations(self, resource_type: str) -> None:
        """Refuse operations that a resource does not have. Brokers would store the useless ACL."""
        possible = ["all", *(name for name, code in OPERATIONS.items() if code in POSSIBLE[resource_type])]
        for name in self._operations_on(resource_type) or self.operations:
            if name not in possible:
                raise invalid(
                    f"a {resource_type} has no operation {name!r}", f"Choose from {', '.join(possible)}."
                )


def _principal(name: str) -> str:
    return name if ":" in name else f"User:{name}"


def _pattern(name: str) -> tuple[str, str]:
    return (name[:-1], "prefixed") if name.endswith("*") and name != "*" else (name, "literal")
