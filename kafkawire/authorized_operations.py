"""The authorized operations of an unrestricted client (Kafka's `AclEntry.supportedOperations`)."""

from collections.abc import Iterable
from typing import Final

from kafkawire.access.acls import AclOperation

NOT_REQUESTED: Final = -(2**31)
"""The bit field of a response whose request did not ask for authorized operations."""

ON_TOPIC: Final = frozenset(
    {
        AclOperation.READ,
        AclOperation.WRITE,
        AclOperation.CREATE,
        AclOperation.DELETE,
        AclOperation.ALTER,
        AclOperation.DESCRIBE,
        AclOperation.DESCRIBE_CONFIGS,
        AclOperation.ALTER_CONFIGS,
    }
)
ON_GROUP: Final = frozenset(
    {
        AclOperation.READ,
        AclOperation.DELETE,
        AclOperation.DESCRIBE,
        AclOperation.DESCRIBE_CONFIGS,
        AclOperation.ALTER_CONFIGS,
    }
)
ON_CLUSTER: Final = frozenset(
    {
        AclOperation.CREATE,
        AclOperation.ALTER,
        AclOperation.DESCRIBE,
        AclOperation.CLUSTER_ACTION,
        AclOperation.DESCRIBE_CONFIGS,
        AclOperation.ALTER_CONFIGS,
        AclOperation.IDEMPOTENT_WRITE,
    }
)


def bits(operations: Iterable[AclOperation]) -> int:
    """The operations as a bit field, for messages that do not take a set."""
    return sum(1 << operation for operation in operations)
