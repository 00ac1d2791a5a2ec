"""Reads Confluent's schema registry and REST proxy, whose work a broker does here."""

import re
from contextlib import suppress
from typing import Final, NamedTuple

from cli.dev.compose.file.shell import UNKNOWN
from cli.dev.compose.images import major_version
from cli.dev.compose.kinds import Kind, KnownService
from cli.dev.compose.registry_logins import registry_users
from cli.dev.compose.unread import unread_commands
from kraft.client.security.jaas import parse_modules

_PREFIXES: Final = {Kind.REGISTRY: "SCHEMA_REGISTRY_", Kind.PROXY: "KAFKA_REST_"}
_DEFAULT_PORTS: Final = {Kind.REGISTRY: 8081, Kind.PROXY: 8082}
_CLUSTER: Final = (
    "KAFKASTORE_BOOTSTRAP_SERVERS",
    "KAFKA_BROKERS",
    "BOOTSTRAP_SERVERS",
    "KAFKASTORE_CONNECTION_URL",
    "ZOOKEEPER_CONNECT",
)
_COMPATIBILITY: Final = ("SCHEMA_COMPATIBILITY_LEVEL", "AVRO_COMPATIBILITY_LEVEL")
_PLUGINS: Final = (
    "RESOURCE_EXTENSION_CLASS",
    "SCHEMA_REGISTRY_RESOURCE_EXTENSION_CLASS",
    "KAFKA_REST_RESOURCE_EXTENSION_CLASS",
    "REST_SERVLET_INITIALIZOR_CLASSES",
)
_SETTINGS_FILE: Final = re.compile(r"(schema-registry|kafka-rest)\.properties|^/bitnami/schema-registry/etc")
_FIRST_WITH_WHOLE_VERSIONS: Final = 8
"""Earlier registries answer a registration with the id alone."""


class HttpService(NamedTuple):
    """A registry or a proxy. `published` is its port on this machine; 0 is any free port.

    `obstacle` says why `dev` cannot serve it as the file does. `user` is the name with which a proxy logs in
    to Kafka, and `logins` has a registry's own users. `port` is the container's; 0 for a service of a flag.
    """

    name: str
    kind: Kind
    cluster_address: str
    published: int
    obstacle: str = ""
    compatibility: str = ""
    origins: str = ""
    user: str = ""
    logins: str = ""
    port: int = 0
    returns_id_only: bool = False
    is_flagged: bool = False
    """Whether a flag names its port, and so opens it in spite of an obstacle."""

    def closed_line(self, reason: str) -> str:
        """The line that says why the service does not start."""
        return f"{self.name} stays closed{f' (port {self.published})' if self.published else ''}: {reason}"


def read_http_service(known: KnownService) -> HttpService:
    """The service's port, cluster and settings."""
    service = known.service
    variables = known.variables

    def variable(*names: str) -> str:
        return next(filter(None, (variables.get(_PREFIXES[known.kind] + name) for name in names)), "")

    listeners = variable("LISTENERS") or f"http://:{variable('PORT') or _DEFAULT_PORTS[known.kind]}"
    plain_ports = [int(digits) for digits in re.findall(r"(?i)\bhttp://[^,]*:(\d{1,5})\b", listeners)]
    ports = plain_ports or [int(digits) for digits in re.findall(r":(\d{1,5})\b", listeners)]
    published = [host_port for port in ports for host_port in service.published(port)]
    method = variable("AUTHENTICATION_METHOD").upper() or "NONE"
    logins = ""
    unknown = [
        name for name, text in variables.items() if UNKNOWN in text and name.startswith(_PREFIXES[known.kind])
    ]
    mounted = [f"the file {mount}" for mount in service.mounts if _SETTINGS_FILE.search(mount)]
    if unread := [*unread_commands(known), *unknown, *mounted]:
        obstacle = f"dev has not read {unread[0]}."
    elif not plain_ports:
        obstacle = "it has only TLS."
    elif variable(*_PLUGINS):
        obstacle = "it has a Java plugin."
    elif method == "BASIC" and known.kind is Kind.REGISTRY:
        try:
            obstacle = ""
            logins = registry_users(service, variables)
        except ValueError as error:
            obstacle = f"{str(error).rstrip('.')}."
    else:
        obstacle = "" if method == "NONE" else f"it has logins by {method}."
    version = major_version(service.image)
    logs_in = variable("CLIENT_SECURITY_PROTOCOL", "SECURITY_PROTOCOL").upper().startswith("SASL")
    return HttpService(
        name=service.name,
        kind=known.kind,
        cluster_address=variable(*_CLUSTER),
        published=next(iter(published), 0),
        obstacle=obstacle,
        compatibility=variable(*_COMPATIBILITY),
        origins=variable("ACCESS_CONTROL_ALLOW_ORIGIN"),
        user=_user_in(variable("CLIENT_SASL_JAAS_CONFIG", "SASL_JAAS_CONFIG")) if logs_in else "",
        logins=logins,
        port=next(iter(plain_ports), 0),
        returns_id_only=version is not None and version < _FIRST_WITH_WHOLE_VERSIONS,
    )


def _user_in(jaas_entry: str) -> str:
    with suppress(ValueError):
        return next((module.options.get("username", "") for module in parse_modules(jaas_entry)), "")
    return ""
