"""ACLs as the fields of CreateAcls, with Kafka's codes."""

from enum import IntEnum

from interop.security.wire import Fields

LITERAL = 3
PREFIXED = 4
DENY = 2
ALLOW = 3
CLUSTER_NAME = "kafka-cluster"


class Kind(IntEnum):
    """Resource types."""

    TOPIC = 2
    GROUP = 3
    CLUSTER = 4
    TRANSACTION = 5
    USER = 7


class Operation(IntEnum):
    """Operations of ACLs."""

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


def acl(
    user: str,
    operation: Operation,
    kind: Kind,
    name: str,
    pattern: int = LITERAL,
    permission: int = ALLOW,
    host: str = "*",
) -> Fields:
    """One creation of a CreateAcls request."""
    return {
        "resource_type": int(kind),
        "resource_name": name,
        "resource_pattern_type": pattern,
        "principal": f"User:{user}",
        "host": host,
        "operation": int(operation),
        "permission_type": permission,
    }
