"""Collects a node's settings as text. Later sources win: file, `KAFKA_…`, `KAFKA_CFG_…`, `KRAFT_…`, flags."""

import os
import re
from collections.abc import Iterable, Mapping
from typing import Final

from kraft.server.config.files import read_file, read_text
from kraft.server.config.setting import ConfigError, Setting, SettingSource
from metadata.configs.sasl_keys import JAAS_FILE, KRB5_FILE

VARIABLE_PREFIXES: Final = {SettingSource.KAFKA_VARIABLE: "KAFKA_", SettingSource.KRAFT_VARIABLE: "KRAFT_"}

IMAGE_ROOT: Final = "KRAFT_IMAGE_ROOT"
"""The container image sets this variable to the root of its files."""

_DOCKER_IMAGE_VARIABLES: Final = frozenset({"KAFKA_NODE_ID", "KAFKA_BROKER_ID", "KAFKA_PROCESS_ROLES"})
"""`KAFKA_…` variables count only if one of these is set, because clients and scripts use the prefix too."""
_BITNAMI_PREFIX: Final = "KAFKA_CFG_"
"""Only brokers use this prefix, so these variables always count."""
_BITNAMI_CLUSTER_ID: Final = "KAFKA_KRAFT_CLUSTER_ID"
_NOT_CONFIGURATION: Final = re.compile(
    r"KRAFT_(BOOTSTRAP|CONTEXT|TIMEOUT)"  # read by our client commands
    rf"|{IMAGE_ROOT}"
    r"|KRAFT_JOIN"  # the join token
    r"|KAFKA_ENABLE_KRAFT"  # read by Bitnami's start script
    r"|KAFKA_(HOME|VERSION|(\w+_)?OPTS|JMX_\w+|(TOOLS_)?LOG4J_\w+)"  # read by Kafka's start scripts
    r"|\w+_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT(_\d+_(TCP|UDP)(_\w+)?)?)"  # set by Kubernetes for services
)
_JAVA_FILE: Final = re.compile(
    rf"""-D({re.escape(JAAS_FILE)}|{re.escape(KRB5_FILE)})==?["']?(?:file:)?([^\s"']+)"""
)
_IMAGE_SECRETS: Final = "/etc/kafka/secrets"
_SECRET_FILES: Final = {
    "KAFKA_SSL_KEYSTORE_FILENAME": "ssl.keystore.location",
    "KAFKA_SSL_KEYSTORE_CREDENTIALS": "ssl.keystore.password",
    "KAFKA_SSL_KEY_CREDENTIALS": "ssl.key.password",
    "KAFKA_SSL_TRUSTSTORE_FILENAME": "ssl.truststore.location",
    "KAFKA_SSL_TRUSTSTORE_CREDENTIALS": "ssl.truststore.password",
}
"""The image's variables that name a file in `_IMAGE_SECRETS`: a store, or a file that holds a password."""


def collect_settings(
    path: str | None, environment: Mapping[str, str], assignments: Iterable[str]
) -> dict[str, Setting]:
    """The settings of a file, the environment and `--set`. Raises ConfigError."""
    from_file = {} if path is None else read_file(path)
    return from_file | from_environment(environment) | from_assignments(assignments)


def from_environment(environment: Mapping[str, str], *, for_broker: bool = False) -> dict[str, Setting]:
    """Read variables as the `apache/kafka` image does: `_` is a dot, `__` an underscore, `___` a dash.

    `for_broker` says that all `KAFKA_…` variables are meant for this node.
    """
    settings = {}
    of_image = for_broker or any(
        name in _DOCKER_IMAGE_VARIABLES or name.startswith(_BITNAMI_PREFIX) for name in environment
    )
    # Other software uses the name CLUSTER_ID too, so it counts only beside the image's variables.
    if environment.get("CLUSTER_ID") and of_image:
        settings["cluster.id"] = Setting(
            environment["CLUSTER_ID"], "CLUSTER_ID", SettingSource.KAFKA_VARIABLE
        )
    for key, path in _JAVA_FILE.findall(environment.get("KAFKA_OPTS", "")):
        settings[key] = Setting(path, "KAFKA_OPTS", SettingSource.KAFKA_VARIABLE)
    for source, prefix in VARIABLE_PREFIXES.items():
        for name, value in sorted(
            environment.items(), key=lambda variable: variable[0].startswith(_BITNAMI_PREFIX)
        ):
            if not name.startswith(prefix) or _NOT_CONFIGURATION.fullmatch(name):
                continue
            if source is SettingSource.KAFKA_VARIABLE and not of_image:
                settings[name] = Setting("", "environment", SettingSource.STRAY_VARIABLE)
            elif name in _SECRET_FILES and "SSL://" in environment.get("KAFKA_ADVERTISED_LISTENERS", ""):
                settings.setdefault(_SECRET_FILES[name], _from_secret_file(name, value, environment))
            else:
                settings[_key_of(name, prefix)] = Setting(value, name, source)
    return settings


def _key_of(variable: str, prefix: str) -> str:
    if variable == _BITNAMI_CLUSTER_ID:
        return "cluster.id"
    words = variable.removeprefix(_BITNAMI_PREFIX if variable.startswith(_BITNAMI_PREFIX) else prefix)
    key = words.lower().replace("_", ".").replace("...", "-").replace("..", "_")
    if variable.startswith(_BITNAMI_PREFIX):  # Bitnami's image keeps these names of listeners whole
        return re.sub(r"^(listener\.name\.sasl)\.(ssl|plaintext)\.", r"\1_\2.", key)
    return key


def _from_secret_file(name: str, file: str, environment: Mapping[str, str]) -> Setting:
    """The path of a store, or the password that a file holds."""
    folder = environment.get(IMAGE_ROOT, "").rstrip("/") + _IMAGE_SECRETS
    path = os.path.join(folder, file)
    source = SettingSource.KAFKA_VARIABLE
    if name.endswith("_FILENAME"):
        return Setting(path, name, source)
    try:
        return Setting(read_text(path).rstrip("\r\n"), name, source)
    except ConfigError:  # its message has the variable's value, which may be the password itself
        reason = f"names no readable file in {_IMAGE_SECRETS}. Name the password's file, in UTF-8"
        return Setting("", name, source, unreadable=reason)


def from_assignments(assignments: Iterable[str], origin: str = "--set") -> dict[str, Setting]:
    """`key=value` from the command line."""
    settings: dict[str, Setting] = {}
    for assignment in assignments:
        key, equals, value = assignment.partition("=")
        name, *rest = re.split(r"[:\s]", key.strip())  # the rest may be a secret
        if not equals or not name or rest:
            raise ConfigError(f"{origin} {name}: not of the form key=value")
        settings[name] = Setting(value.strip(), origin)
    return settings
