"""Reads a kombu connection's URL and transport options, and names the topics."""

from __future__ import annotations

import hashlib
import re
import ssl
from collections.abc import Mapping
from functools import lru_cache
from pathlib import Path
from typing import Any, NamedTuple, cast

from kombu.utils.url import url_to_parts

from kraft.client.errors import SettingsError
from kraft.sdk.queues.options import QueueOptions, queue_settings
from kraft.sdk.settings import ClientSettings, parse_settings

DEFAULT_PORT = 9092

_OF_GROUP = ("attempts", "lock", "backoff", "dead_letter", "configure")
_OF_KOMBU = (
    *("max_retries", "interval_start", "interval_step", "interval_max"),
    *("connect_retries_timeout", "errback", "callback"),
)
_TLS_FILES = {
    "ca_certs": "ssl_truststore_location",
    "certfile": "ssl_keystore_location",
    "keyfile": "ssl_key_location",
}
_DEFAULTS = ClientSettings(
    client_id="celery",
    max_block_ms=30_000,
    delivery_timeout_ms=30_000,
    group_protocol="classic",
    session_timeout_ms=10_000,
)
"""A killed worker holds up delayed tasks for the relays' session timeout, which a classic member chooses."""

_LONGEST_NAME = 160
"""Characters of a queue's name in a topic's name, which leaves room for the prefixes."""


class TransportOptions(NamedTuple):
    """The checked options. Connections with equal options share a client."""

    settings: ClientSettings
    namespace: str
    """The name of the share group, and the start of each topic's name."""
    group: QueueOptions
    partitions: int | None
    replicas: int | None
    topic_config: Mapping[str, str | float | bool]
    confirm_publish: bool

    def queue_topic(self, queue: str) -> str:
        """The topic of a shared queue."""
        return f"{self.namespace}.{_legal(queue)}"

    def exchange_topic(self, exchange: str) -> str:
        """The topic through which an exchange reaches private queues."""
        return f"{self.namespace}-exchange.{_legal(exchange)}" if exchange else f"{self.namespace}-replies"

    @property
    def bindings_topic(self) -> str:
        """The topic of the shared queues' bindings."""
        return f"{self.namespace}-bindings"


@lru_cache(1024)
def _legal(name: str) -> str:
    """A name as a part of a topic's name. A hash keeps changed names apart."""
    legal = re.sub("[^A-Za-z0-9._-]", "-", name)[:_LONGEST_NAME]
    return name if legal == name else f"{legal}-{hashlib.sha256(name.encode()).hexdigest()[:8]}"


def options_of(connection: Any) -> TransportOptions:
    """The options of a `kombu.Connection`; raises SettingsError or UsageError."""
    given = {key: value for key, value in connection.transport_options.items() if key not in _OF_KOMBU}
    namespace = (connection.virtual_host or "").strip("/") or "celery"
    if not re.fullmatch("[A-Za-z0-9][A-Za-z0-9_-]{0,49}", namespace):
        raise SettingsError(f"The URL's path {namespace!r} is wrong. Use up to 50 letters, digits, - and _.")
    group = cast(QueueOptions, {key: given.pop(key) for key in _OF_GROUP if key in given})
    partitions, replicas = given.pop("partitions", None), given.pop("replicas", None)
    topic_config, confirms = dict(given.pop("topic_config", {})), bool(given.pop("confirm_publish", True))
    file = given.pop("settings_file", None)
    named = {
        "bootstrap_servers": _servers(connection),
        "sasl_username": connection.userid,
        "sasl_password": connection.password,
        "sasl_mechanism": connection.login_method,
    }
    keywords = {key: value for key, value in named.items() if value} | _tls_settings(connection.ssl) | given
    settings = _DEFAULTS | parse_settings(Path(file) if file else {}, keywords)
    if connection.ssl:
        has_login = any(key.startswith("sasl_") for key in settings)
        if "SSL" not in settings.setdefault("security_protocol", "SASL_SSL" if has_login else "SSL"):
            raise SettingsError("broker_use_ssl contradicts security_protocol. Remove either.")
    queue_settings(settings, "", namespace, group)  # checks the values
    return TransportOptions(settings, namespace, group, partitions, replicas, topic_config, confirms)


def _servers(connection: Any) -> str:
    """All addresses of a URL such as "kraft://a:9092;kraft://b:9092". The client fails over by itself."""
    others = (url_to_parts(each if "://" in each else f"kraft://{each}") for each in connection.alt)
    places = {(connection.hostname, connection.port), *((each.hostname, each.port) for each in others)}
    hosts = ((host or "localhost", port or DEFAULT_PORT) for host, port in places)
    return ",".join(sorted({f"[{host}]:{port}" if ":" in host else f"{host}:{port}" for host, port in hosts}))


def _tls_settings(use_ssl: object) -> dict[str, object]:
    """The client's settings for `broker_use_ssl`, in RabbitMQ's or Redis's spelling."""
    if isinstance(use_ssl, ssl.SSLContext):
        return {"ssl_context": use_ssl}
    settings = {}
    for key, value in use_ssl.items() if isinstance(use_ssl, Mapping) else ():
        if (name := key.removeprefix("ssl_")) in _TLS_FILES:
            settings[_TLS_FILES[name]] = value
        elif (name, value) != ("cert_reqs", ssl.CERT_REQUIRED):
            raise SettingsError(
                f"broker_use_ssl cannot have {key}={value!r}. Pass ca_certs, certfile and keyfile there, "
                "and other TLS settings in broker_transport_options."
            )
    return settings
