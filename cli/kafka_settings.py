"""Reads Kafka's settings for a node that takes over. A setting is refused only if ignoring it would harm."""

from collections.abc import Iterator, Mapping
from typing import Final

from msgspec.structs import replace

from cli.image.older_values import with_current_limits
from kraft.server.config import ConfigError, Setting
from kraft.server.config.setting import SettingSource
from kraft.server.config.start import Start

_NO_REPORTERS: Final = "ignored, since the node runs no Java. Scrape /metrics on node.listener"
_HARMLESS: Final = {
    "metric.reporters": _NO_REPORTERS,
    "kafka.metrics.reporters": _NO_REPORTERS,
    "control.plane.listener.name": "ignored, since controllers use node.listener",
}
"""The warning for each key that a new node refuses, and that protects neither records nor access."""
_TIME_DIFFERENCE: Final = "log.message.timestamp.difference.max.ms"
_TIME_LIMITS: Final = ("log.message.timestamp.before.max.ms", "log.message.timestamp.after.max.ms")
_OLD_ADDRESS_KEYS: Final = {
    "listeners": ("host.name", "port"),
    "advertised.listeners": ("advertised.host.name", "advertised.port"),
}
"""Kafka 2 obeys these keys in the absence of the newer key. Kafka 3 ignores them."""
_DEFAULT_PORT: Final = "9092"


def with_kafkas_settings(start: Start) -> Start:
    """The start of a node that `follows_kafka`, with a warning for each setting that loses its effect.

    Raises ConfigError.
    """
    if mistakes := list(_old_addresses(start)):
        raise ConfigError(*mistakes)
    given = {key: setting for key, setting in start.given.items() if not key.startswith("zookeeper.")}
    given, warnings = with_current_limits(_with_time_limits(given))
    for key, warning in _HARMLESS.items():
        if start.text(key):
            warnings.append(f"{given.pop(key).origin}: {key}: {warning}.")
    return replace(start, given=given, machine=start.machine._replace(kafkas_file=tuple(warnings)))


def _with_time_limits(given: Mapping[str, Setting]) -> dict[str, Setting]:
    """Kafka 3.6 has split one limit into two, which default to the old one."""
    rest = dict(given)
    old = rest.pop(_TIME_DIFFERENCE, None)
    return rest if old is None else dict.fromkeys(_TIME_LIMITS, old) | rest


def _old_addresses(start: Start) -> Iterator[str]:
    """A mistake for each address that depends on Kafka's version. A guess could open or move a port."""
    for key, (host_key, port_key) in _OLD_ADDRESS_KEYS.items():
        host = start.text(host_key)
        port = start.text(port_key) or start.text("port") or _DEFAULT_PORT
        old = start.given.get(host_key if host else port_key)
        is_in_file = old is not None and old.source is SettingSource.FILE
        if old is not None and is_in_file and not start.text(key) and (host or port != _DEFAULT_PORT):
            address = f"PLAINTEXT://{host or start.text('host.name')}:{port}"
            yield (
                f"{old.origin}: {host_key if host else port_key}: Kafka 2 obeys this setting, and Kafka 3 "
                f"ignores it. Set {key} to Kafka's address, such as {key}={address}."
            )
