"""The settings of nodes whose listener LOGIN has Kerberos."""

from pathlib import Path

from kraft.launch.children import reserve_port
from tests.security.kerberos.realm import BROKER, Realm

RULES = "sasl.kerberos.principal.to.local.rules"
AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"


def kerberized(realm: Realm, principal: str = BROKER, keytab: Path | None = None) -> dict[str, str]:
    """A listener on a free port. Apache Kafka reads the same settings."""
    return {
        "listeners": f"LOGIN://localhost:{reserve_port()}",
        "listener.security.protocol.map": "LOGIN:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "GSSAPI",
        "listener.name.login.gssapi.sasl.jaas.config": realm.jaas(principal, keytab),
    }


def address_of(settings: dict[str, str]) -> str:
    return settings["listeners"].removeprefix("LOGIN://")
