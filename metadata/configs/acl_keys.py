"""Node keys for ACLs and the audit log."""

from typing import Final

import msgspec

from kafkawire.access.authorizer import parse_super_users
from metadata.configs.node_keys import node_setting
from metadata.configs.types import INT_MAX, Between, ConfigType, ConfigValue, SomeOf

STANDARD_AUTHORIZER: Final = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
_ZOOKEEPER_AUTHORIZER: Final = "kafka.security.authorizer.AclAuthorizer"
_KAFKA_2_AUTHORIZER: Final = "kafka.security.auth.SimpleAclAuthorizer"
"""The classes that files from Kafka 3 and Kafka 2 name. They decide as StandardAuthorizer does."""


class AuthorizerClass(msgspec.Struct, frozen=True):
    """The name of one of Kafka's own authorizers, or nothing."""

    def problem(self, value: ConfigValue) -> str | None:
        if value in {"", STANDARD_AUTHORIZER, _ZOOKEEPER_AUTHORIZER, _KAFKA_2_AUTHORIZER}:
            return None
        return f"Java classes cannot be loaded. Use {STANDARD_AUTHORIZER}"

    def __str__(self) -> str:
        return f"{STANDARD_AUTHORIZER}, {_ZOOKEEPER_AUTHORIZER}, {_KAFKA_2_AUTHORIZER}, or empty"


class Principals(msgspec.Struct, frozen=True):
    """Principals that semicolons separate."""

    def problem(self, value: ConfigValue) -> str | None:
        if all(":" in user for user in parse_super_users(str(value))):
            return None
        return "Each principal needs its type. Write them as User:alice;User:bob"

    def __str__(self) -> str:
        return "User:name;..."


ACLS: Final = (
    node_setting(
        "authorizer.class.name",
        ConfigType.STRING,
        "",
        "Turns on ACLs. Without an authorizer, every client may do everything.",
        AuthorizerClass(),
    ),
    node_setting(
        "super.users",
        ConfigType.STRING,
        "",
        "Principals that may do everything, whatever the ACLs say.",
        Principals(),
    ),
    node_setting(
        "allow.everyone.if.no.acl.found",
        ConfigType.BOOLEAN,
        False,
        "Whether a resource that no ACL covers is open to every principal.",
    ),
    node_setting(
        "audit.log.categories",
        ConfigType.LIST,
        ("logins", "denials", "changes"),
        "Ours. What the audit log records.",
        SomeOf(("logins", "denials", "changes", "reads", "writes"), may_be_empty=True),
    ),
    node_setting(
        "audit.log.max.lines.per.minute",
        ConfigType.INT,
        6000,
        "Ours. Limit of the audit log for each category. One principal gets half. Further lines are counted.",
        Between(2, INT_MAX),
    ),
)
