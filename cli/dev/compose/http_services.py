"""Reads Confluent's schema registry and REST proxy, whose work a broker does here."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Final, NamedTuple

from cli.dev.compose.kinds import Kind, KnownService
from kraft.server.config.jaas import parse_modules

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


class HttpService(NamedTuple):
    """A registry or a proxy. `published` is its port on this machine; 0 is any free port.

    A service that `is_secured` has only TLS, or logins of its own. `user` is the name with which a proxy
    logs in to Kafka.
    """

    name: str
    kind: Kind
    cluster_address: str
    published: int
    is_secured: bool
    compatibility: str
    origins: str
    user: str = ""


def read_http_service(known: KnownService) -> HttpService:
    """The service's port, cluster and settings."""
    service = known.service

    def variable(*names: str) -> str:
        return next(filter(None, (service.environment.get(_PREFIXES[known.kind] + it) for it in names)), "")

    listeners = variable("LISTENERS") or f"http://:{variable('PORT') or _DEFAULT_PORTS[known.kind]}"
    plain_ports = [int(each) for each in re.findall(r"(?i)\bhttp://[^,]*:(\d{1,5})\b", listeners)]
    published = [each for port in plain_ports for each in service.published(port)]
    has_logins = variable("AUTHENTICATION_METHOD").upper() not in {"", "NONE"}
    logs_in = variable("CLIENT_SECURITY_PROTOCOL", "SECURITY_PROTOCOL").upper().startswith("SASL")
    return HttpService(
        service.name,
        known.kind,
        variable(*_CLUSTER),
        next(iter(published), 0),
        has_logins or not plain_ports,
        variable(*_COMPATIBILITY),
        variable("ACCESS_CONTROL_ALLOW_ORIGIN"),
        _user_in(variable("CLIENT_SASL_JAAS_CONFIG", "SASL_JAAS_CONFIG")) if logs_in else "",
    )


def _user_in(jaas_entry: str) -> str:
    with suppress(ValueError):
        return next((each.options.get("username", "") for each in parse_modules(jaas_entry)), "")
    return ""
