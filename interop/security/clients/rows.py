"""The rows and columns of the table: clients, and ways to connect."""

import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from interop.jvm import SHORT_LIVED

MODES: Mapping[str, str] = {
    "TLS": "TLS",
    "MUTUAL": "mutual TLS",
    "PLAIN": "PLAIN",
    "SCRAM256": "SCRAM-SHA-256",
    "SCRAM512": "SCRAM-SHA-512",
    "OAUTH": "OAUTHBEARER",
}
"""The listeners that each client connects to, and their titles."""

STEPS = ("metadata", "produce", "consume", "refused topic", "wrong credentials")

ADMINISTRATION: Mapping[str, tuple[str, str]] = {
    "acls": ("kafka-acls", "adds a producer's prefixed ACLs, lists them by `match`, and removes them"),
    "users": ("kafka-configs", "adds and describes a SCRAM user, who logs in until the user is deleted"),
    "quotas": ("kafka-configs", "sets and describes quotas of a user's client id, and of an address"),
    "tokens": (
        "kafka-delegation-tokens",
        "creates, describes and renews a token, which logs in until it is expired",
    ),
}
"""Further actions of Kafka's tools, with the tool's name and what the action does."""


@dataclass(frozen=True, slots=True, eq=False)
class Row:
    """A script. `client` names the client whose installation it needs. Java clients have a `store` type."""

    name: str
    title: str
    command: Sequence[str]
    client: str | None = None
    store: str | None = None
    administers: bool = False


def _python(module: str) -> list[str]:
    return [sys.executable, "-P", "-m", f"interop.{module}"]


_JAVA = [
    *("java", "-Xmx128m", *SHORT_LIVED, "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"),
    *("-cp", "target/classes:target/jars/*", "Secure"),
]

ROWS = (
    Row(
        "java-tools",
        "Kafka's tools, JKS",
        _python("java_tools.secure"),
        "java-tools",
        "JKS",
        administers=True,
    ),
    Row("java", "Java, JKS", _JAVA, "java", "JKS"),
    Row("java-pkcs12", "Java, PKCS #12", _JAVA, "java", "PKCS12"),
    Row("java-3-9", "Java, PKCS #12", _JAVA, "java-3-9", "PKCS12"),
    Row("confluent-kafka", "confluent-kafka", _python("confluent_kafka.secure")),
    Row("kcat", "kcat", _python("kcat.secure"), "kcat"),
    Row("aiokafka", "aiokafka", _python("aiokafka.secure")),
    Row("kafka-python", "kafka-python", _python("kafka_python.secure")),
    Row("franz-go", "franz-go", ["./franz-go"], "franz-go"),
    Row("kafka-go", "kafka-go", ["./kafka-go"], "kafka-go"),
    Row("kafkajs", "kafkajs", ["node", "secure.mjs"], "kafkajs"),
    Row("platformatic", "@platformatic/kafka", ["node", "secure.mjs"], "platformatic"),
    Row("kraft", "kraft (this SDK)", _python("security.clients.sdk")),
)
