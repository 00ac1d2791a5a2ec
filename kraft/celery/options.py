"""Reads a kombu connection's URL and transport options, and names the topics."""

import hashlib
import re
import ssl
from bisect import bisect
from collections.abc import Mapping, Sequence
from functools import lru_cache
from pathlib import Path
from typing import Any, Literal, NamedTuple, TypedDict, cast

from kombu.utils.url import url_to_parts

from kraft.celery.redis_options import positive, translated
from kraft.client.errors import SettingsError
from kraft.client.sharing.priorities import split_priority
from kraft.sdk.flows.durations import Duration
from kraft.sdk.queues.options import QueueOptions, queue_options, queue_settings
from kraft.sdk.settings import ClientSettings, parse_settings
from kraft.sdk.settings.from_text import options_from_text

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

LARGE_RECORD = 32 * 1024 * 1024
"""Bytes of the client's default buffer, which is also the limit of a result or a remote control's message."""
_MOST_BYTES = 64 * 1024 * 1024
"""The highest `max_message_bytes`. A broker accepts requests of 100 MB by default."""
_ORDERS = ("round_robin", "priority", "sorted")
_STEPS = (0, 3, 6, 9)
_LEAST_URGENT = 9


class OwnOptions(TypedDict, total=False):
    """The transport options beside those of the group and the client. Their types decide how text is read."""

    partitions: int | None
    replicas: int | None
    topic_config: Mapping[str, str | float | bool]
    confirm_publish: bool
    publish_timeout: Duration | None
    max_message_bytes: int | None
    priority_steps: Sequence[int]
    queue_order_strategy: Literal["round_robin", "priority", "sorted"]
    deadletter_queue: str | None
    settings_file: str | Path
    socket_timeout: Duration | None
    socket_connect_timeout: Duration | None
    ack_emulation: bool


class _UrlOptions(TypedDict, total=False):
    """The part of a URL's query that kombu passes on as text, as in `kraft://host?ssl=false`."""

    ssl: bool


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
    publish_timeout: float | None = None
    max_message_bytes: int | None = None
    priority_steps: tuple[int, ...] = _STEPS
    queue_order: str = "round_robin"
    """The option `queue_order_strategy`."""
    deadletter_queue: str | None = None
    """kombu's name for the queue of messages that match no binding."""

    def priority(self, given: Any) -> int:
        """The SDK's priority for a message's priority. As on Redis, 0 is the default and the most urgent."""
        try:
            number = max(0, min(int(given), _LEAST_URGENT))
        except TypeError, ValueError, OverflowError:
            number = 0
        return -min(self.priority_steps[bisect(self.priority_steps, number) - 1], _LEAST_URGENT)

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
    is_plain = legal == name and not split_priority(f"x.{name}")[1]
    return name if is_plain else f"{legal}-{hashlib.sha256(name.encode()).hexdigest()[:8]}"


def options_of(connection: Any) -> TransportOptions:
    """The options of a `kombu.Connection`; raises SettingsError or UsageError."""
    given = translated(options_from_text(_without_kombus(connection.transport_options), OwnOptions))
    use_ssl = options_from_text({"ssl": connection.ssl}, _UrlOptions).get("ssl")
    namespace = (connection.virtual_host or "").strip("/") or "celery"
    if not re.fullmatch("[A-Za-z0-9][A-Za-z0-9_-]{0,49}", namespace):
        raise SettingsError(f"The URL's path {namespace!r} is wrong. Use up to 50 letters, digits, - and _.")
    group = queue_options(cast(QueueOptions, {key: given.pop(key) for key in _OF_GROUP if key in given}))
    partitions = given.pop("partitions", None)
    replicas = given.pop("replicas", None)
    topic_config = dict(given.pop("topic_config", {}))
    confirms = bool(given.pop("confirm_publish", True))
    file = given.pop("settings_file", None)
    sending = _take_sending(given)
    named = {
        "bootstrap_servers": _servers(connection),
        "sasl_username": connection.userid,
        "sasl_password": connection.password,
        "sasl_mechanism": connection.login_method,
    }
    keywords = {key: value for key, value in named.items() if value} | _tls_settings(use_ssl) | given
    settings = _DEFAULTS | parse_settings(Path(file) if file else {}, keywords)
    if use_ssl:
        has_login = any(key.startswith("sasl_") for key in settings)
        if "SSL" not in settings.setdefault("security_protocol", "SASL_SSL" if has_login else "SSL"):
            raise SettingsError("broker_use_ssl contradicts security_protocol. Remove one of them.")
    queue_settings(settings, "", namespace, group)  # checks the values
    if most := sending["max_message_bytes"]:
        settings.setdefault("buffer_memory", max(LARGE_RECORD, 2 * most))
        if min(settings["buffer_memory"], settings.get("max_request_size", most)) < most:
            raise SettingsError(
                "max_message_bytes exceeds max_request_size or buffer_memory. Remove those two options."
            )
    return TransportOptions(
        settings=settings,
        namespace=namespace,
        group=group,
        partitions=partitions,
        replicas=replicas,
        topic_config=topic_config,
        confirm_publish=confirms,
        **sending,
    )


def _without_kombus(options: Mapping[str, Any]) -> dict[str, Any]:
    """Leave out the options that kombu reads itself. Their text would raise TypeError in the first outage."""
    for key in _OF_KOMBU:
        if isinstance(options.get(key), str):
            raise SettingsError(
                f"{key}={options[key]!r} is wrong. kombu reads this option, and does not accept a string."
            )
    return {key: value for key, value in options.items() if key not in _OF_KOMBU}


def _take_sending(given: dict[str, Any]) -> dict[str, Any]:
    """Remove and check the options for sizes, timeouts, priorities and routing."""
    most = given.pop("max_message_bytes", None)
    timeout = given.pop("publish_timeout", None)
    if most is not None and (type(most) is not int or not 1024 <= most <= _MOST_BYTES):
        raise SettingsError(f"max_message_bytes={most!r} is wrong. Pass an int from 1024 to {_MOST_BYTES}.")
    steps = given.pop("priority_steps", _STEPS)
    are_numbers = isinstance(steps, list | tuple | range) and all(type(step) is int for step in steps)
    if not are_numbers or not steps or min(steps) < 0 or list(steps) != sorted(steps):
        raise SettingsError(f"priority_steps={steps!r} is wrong. Pass ascending ints, such as [0, 3, 6, 9].")
    if (order := given.pop("queue_order_strategy", _ORDERS[0])) not in _ORDERS:
        raise SettingsError(f"queue_order_strategy={order!r} is wrong. Pass one of {', '.join(_ORDERS)}.")
    if not isinstance(unrouted := given.pop("deadletter_queue", None), str | None):
        raise SettingsError(f"deadletter_queue={unrouted!r} is wrong. Pass the name of a queue.")
    return {
        "max_message_bytes": most,
        "publish_timeout": None if timeout is None else positive("publish_timeout", timeout),
        "priority_steps": tuple(steps),
        "queue_order": order,
        "deadletter_queue": unrouted,
    }


def _servers(connection: Any) -> str:
    """All addresses of a URL such as "kraft://a:9092;kraft://b:9092". The client fails over by itself."""
    others = (url_to_parts(url if "://" in url else f"kraft://{url}") for url in connection.alt)
    places = {(connection.hostname, connection.port), *((parts.hostname, parts.port) for parts in others)}
    hosts = ((host or "localhost", port or DEFAULT_PORT) for host, port in places)
    return ",".join(sorted({f"[{host}]:{port}" if ":" in host else f"{host}:{port}" for host, port in hosts}))


def _tls_settings(use_ssl: object) -> dict[str, object]:
    """The client's settings for `broker_use_ssl`, in RabbitMQ's or Redis's spelling."""
    if isinstance(use_ssl, ssl.SSLContext):
        return {"ssl_context": use_ssl}
    settings = {}
    if isinstance(use_ssl, Mapping):
        for key, value in use_ssl.items():
            if (name := key.removeprefix("ssl_")) in _TLS_FILES:
                settings[_TLS_FILES[name]] = value
            elif (name, value) != ("cert_reqs", ssl.CERT_REQUIRED):
                raise SettingsError(
                    f"broker_use_ssl cannot have {key}={value!r}. Pass ca_certs, certfile and keyfile there, "
                    "and other TLS settings in broker_transport_options."
                )
    return settings
