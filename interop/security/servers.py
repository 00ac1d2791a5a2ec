"""One secured node, of kraft-node or of Apache Kafka. Both read the same properties."""

import contextlib
import os
import secrets
import sys
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from interop import apache_kafka
from interop.jvm import SHORT_LIVED
from interop.security.credentials import (
    AUDIENCE,
    CLIENT,
    HOST,
    ISSUER,
    NODE,
    STORE_PASSWORD,
    password_of,
    write_credentials,
)
from kraft.launch.children import ManagedProcess, Spawn, reserve_port, spawn_program
from kraft.version import __version__

SUPER_USER = "root"
LOGIN_PACKAGE = "org.apache.kafka.common.security"
ALLOWED_URLS = "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls"
"""Java reads keys and tokens only from the URLs that this option lists."""

LISTENERS: Mapping[str, tuple[str, str | None]] = {
    "OPEN": ("PLAINTEXT", None),
    "LOGIN": ("SASL_PLAINTEXT", "PLAIN"),
    "TLS": ("SSL", None),
    "MUTUAL": ("SSL", None),
    "PLAIN": ("SASL_SSL", "PLAIN"),
    "SCRAM256": ("SASL_SSL", "SCRAM-SHA-256"),
    "SCRAM512": ("SASL_SSL", "SCRAM-SHA-512"),
    "OAUTH": ("SASL_SSL", "OAUTHBEARER"),
}
"""The security protocol and the SASL mechanism of each listener. MUTUAL demands client certificates."""

_PROGRAM = (sys.executable, "-P", "-m", "kraft")
_START_SECONDS = 120.0
_SMALL = {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "num.network.threads": "1",
    "log.cleaner.dedupe.buffer.size": "4000000",
    "log.index.size.max.bytes": "4096",
    # A member that is set up once stays for the whole run.
    "group.consumer.session.timeout.ms": "1800000",
    "group.consumer.max.session.timeout.ms": "1800000",
}


@dataclass(frozen=True, slots=True)
class Server:
    """A running node: its title in tables, its ports by listener, and the folder of `write_credentials`."""

    title: str
    ports: Mapping[str, int]
    credentials: Path


@contextlib.asynccontextmanager
async def ours(
    directory: Path,
    users: Sequence[str] = (),
    program: Sequence[str] = _PROGRAM,
    spawn: Spawn = spawn_program,
) -> AsyncIterator[Server]:
    """Run kraft-node, with further `users` for PLAIN. Its log is `node.log`. Raises StartError."""
    server, settings = _plan(f"kraft-node {__version__}", directory, users)
    properties = apache_kafka.write_properties(directory, settings)
    environment = {key: text for key, text in os.environ.items() if not key.startswith(("KRAFT_", "KAFKA_"))}
    environment["KRAFT_CLUSTER_SECRET"] = secrets.token_hex(32)
    command = [*program, "run", "--config", str(properties), "--node-id", settings["node.id"]]
    process = ManagedProcess("kraft-node", command, directory / "node.log", environment, spawn)
    await process.start(_START_SECONDS)
    try:
        yield server
    finally:
        await process.kill()


@contextlib.asynccontextmanager
async def kafka(directory: Path, jars: Path, users: Sequence[str] = ()) -> AsyncIterator[Server]:
    """Run Apache Kafka, with further `users` for PLAIN. Raises StartError."""
    server, settings = _plan(f"Apache Kafka {apache_kafka.version(jars)}", directory, users)
    allowed = f"{ALLOWED_URLS}={settings['sasl.oauthbearer.jwks.endpoint.url']}"
    async with apache_kafka.broker(jars, directory, settings, [*SHORT_LIVED, allowed]):
        yield server


def _plan(title: str, directory: Path, users: Sequence[str]) -> tuple[Server, dict[str, str]]:
    server = Server(title, {name: reserve_port(HOST) for name in LISTENERS}, directory / "credentials")
    write_credentials(server.credentials)
    protocols = {name: protocol for name, (protocol, _) in LISTENERS.items()} | {"CONTROLLER": "SSL"}
    listeners = ",".join(f"{name}://{HOST}:{port}" for name, port in server.ports.items())
    return server, {
        **apache_kafka.single_broker_settings(directory / "data"),
        **apache_kafka.quorum_settings(listeners),
        **_SMALL,
        "listener.security.protocol.map": ",".join(map(":".join, protocols.items())),
        "inter.broker.listener.name": "MUTUAL",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": f"User:{SUPER_USER};User:{NODE}",
        **_tls_settings(server.credentials),
        **_sasl_settings(server.credentials, sorted({SUPER_USER, CLIENT, *users})),
    }


def _tls_settings(credentials: Path) -> dict[str, str]:
    return {
        "ssl.keystore.type": "PKCS12",
        "ssl.keystore.location": str(credentials / f"{NODE}.p12"),
        "ssl.keystore.password": STORE_PASSWORD,
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(credentials / "ca.pem"),
        "ssl.principal.mapping.rules": "RULE:^.*CN=([^,]*).*$/$1/,DEFAULT",
        "listener.name.mutual.ssl.client.auth": "required",
        "listener.name.controller.ssl.client.auth": "required",
    }


def _sasl_settings(credentials: Path, users: Sequence[str]) -> dict[str, str]:
    passwords = " ".join(f'user_{user}="{password_of(user)}"' for user in users)
    modules = {
        "PLAIN": f"plain.PlainLoginModule required {passwords}",
        "SCRAM-SHA-256": "scram.ScramLoginModule required",
        "SCRAM-SHA-512": "scram.ScramLoginModule required",
        "OAUTHBEARER": "oauthbearer.OAuthBearerLoginModule required",
    }
    settings = {
        "sasl.enabled.mechanisms": ",".join(modules),
        "delegation.token.secret.key": "token-secret",
        "sasl.oauthbearer.jwks.endpoint.url": f"file:{credentials / 'jwks.json'}",
        "sasl.oauthbearer.expected.issuer": ISSUER,
        "sasl.oauthbearer.expected.audience": AUDIENCE,
        "listener.name.oauth.oauthbearer.sasl.server.callback.handler.class": (
            f"{LOGIN_PACKAGE}.oauthbearer.OAuthBearerValidatorCallbackHandler"
        ),
    }
    for name, (_, mechanism) in LISTENERS.items():
        if mechanism is not None:
            prefix = f"listener.name.{name.lower()}"
            settings[f"{prefix}.sasl.enabled.mechanisms"] = mechanism
            settings[f"{prefix}.{mechanism.lower()}.sasl.jaas.config"] = (
                f"{LOGIN_PACKAGE}.{modules[mechanism]};"
            )
    return settings
