"""An ACL and a filter of ACLs, with Kafka's codes."""

from enum import IntEnum
from typing import Final, NamedTuple

CLUSTER_NAME: Final = "kafka-cluster"
"""The only name of a resource of the type CLUSTER."""
WILDCARD: Final = "*"
"""Any host, or as a literal name any resource of a type."""
ANY_PRINCIPAL: Final = "User:*"
ANONYMOUS: Final = "User:ANONYMOUS"
"""The principal of a client that has not logged in."""

ANY: Final = 1
"""In a filter, the code that matches every resource type, pattern type, operation or permission."""
MATCH: Final = 2
"""In a filter, the pattern type that finds every ACL that applies to the resource."""


class AclOperation(IntEnum):
    """Kafka's codes for ACL operations."""

    ALL = 2
    READ = 3
    WRITE = 4
    CREATE = 5
    DELETE = 6
    ALTER = 7
    DESCRIBE = 8
    CLUSTER_ACTION = 9
    DESCRIBE_CONFIGS = 10
    ALTER_CONFIGS = 11
    IDEMPOTENT_WRITE = 12
    CREATE_TOKENS = 13
    DESCRIBE_TOKENS = 14
    TWO_PHASE_COMMIT = 15


class ResourceType(IntEnum):
    """Kafka's codes for the resources of ACLs."""

    TOPIC = 2
    GROUP = 3
    CLUSTER = 4
    TRANSACTIONAL_ID = 5
    DELEGATION_TOKEN = 6
    USER = 7


class PatternType(IntEnum):
    """Whether an ACL names a resource, or the beginning of names."""

    LITERAL = 3
    PREFIXED = 4


class Permission(IntEnum):
    """Whether an ACL denies or allows."""

    DENY = 2
    ALLOW = 3


class Acl(NamedTuple):
    """One ACL. The fields have the order of Kafka's messages."""

    resource_type: ResourceType
    resource_name: str
    pattern_type: PatternType
    principal: str
    host: str
    operation: AclOperation
    permission: Permission

    @staticmethod
    def from_codes(
        kind: int, name: str, pattern: int, principal: str, host: str, operation: int, permission: int
    ) -> Acl:
        """Raises ValueError for an unknown code."""
        resource = ResourceType(kind), name, PatternType(pattern)
        return Acl(*resource, principal, host, AclOperation(operation), Permission(permission))

    def covers(self, name: str) -> bool:
        """Whether the ACL applies to the resource with this name, which has the ACL's resource type."""
        if self.pattern_type is PatternType.PREFIXED:
            return name.startswith(self.resource_name)
        return self.resource_name in (name, WILDCARD)


class AclFilter(NamedTuple):
    """The filter of DescribeAcls and DeleteAcls. None and ANY match everything."""

    resource_type: int = ANY
    resource_name: str | None = None
    pattern_type: int = ANY
    principal: str | None = None
    host: str | None = None
    operation: int = ANY
    permission: int = ANY

    @property
    def has_unknown_code(self) -> bool:
        return (
            self.resource_type not in (ANY, *ResourceType)
            or self.pattern_type not in (ANY, MATCH, *PatternType)
            or self.operation not in (ANY, *AclOperation)
            or self.permission not in (ANY, *Permission)
        )

    def matches(self, acl: Acl) -> bool:
        """Whether the filter selects the ACL. Principal, host and operation are compared literally."""
        return (
            self.resource_type in (ANY, acl.resource_type)
            and self.pattern_type in (ANY, MATCH, acl.pattern_type)
            and self._matches_name(acl)
            and self.principal in (None, acl.principal)
            and self.host in (None, acl.host)
            and self.operation in (ANY, acl.operation)
            and self.permission in (ANY, acl.permission)
        )

    def _matches_name(self, acl: Acl) -> bool:
        if self.resource_name is None:
            return True
        if self.pattern_type == MATCH:
            return acl.covers(self.resource_name)
        return self.resource_name == acl.resource_name
