"""Builds a node's settings from the variables and files of a container that was written for Kafka.

Later layers win: the image's defaults, a mounted file, `KAFKA_…` variables, lines that a script has appended,
`KRAFT_…` variables, and `--override`. Some files replace the `KAFKA_…` variables.
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

import msgspec

from kraft.server.config import Address, ListenerAddress, SecurityProtocol, Setting
from kraft.server.config.network import DEFAULT_KAFKA_PORT
from kraft.server.config.setting import SettingSource
from kraft.server.config.sources import from_environment
from kraft.server.config.values import parse_items, parse_listeners, parse_protocols, protocol_of
from metadata.configs.foreign_keys import find_broker_key
from metadata.configs.sasl_keys import JAAS_FILE, KRB5_FILE
from metadata.configs.types import checked_value

Settings = Mapping[str, Setting]

DEFAULT_ORIGIN: Final = "the image"

_ADVERTISED: Final = "KAFKA_ADVERTISED_LISTENERS"
_HOST_NAME: Final = "KAFKA_ADVERTISED_HOST_NAME"
_PORT: Final = "KAFKA_ADVERTISED_PORT"
_OUTER_NAME: Final = "KAFKA_ADVERTISED_PROTOCOL_NAME"
_INNER_NAME: Final = "KAFKA_PROTOCOL_NAME"
_OF_START_SCRIPTS: Final = frozenset(
    {"KAFKA_CREATE_TOPICS", "KAFKA_CREATE_TOPICS_SEPARATOR", _HOST_NAME, _OUTER_NAME, _INNER_NAME}
)
_CONTROLLER: Final = "CONTROLLER"
_BESIDE_ANY_FILE: Final = frozenset({JAAS_FILE, KRB5_FILE, "cluster.id"})
"""Kafka's images pass these values to Java and to `kafka-storage`, and not through the file."""
_SECURITY_KEY: Final = re.compile(r"(^|\.)(ssl|sasl|authorizer|principal|acl|secret|super)(\.|$)")
_SECURE_PROTOCOL: Final = re.compile(r"SSL|SASL", re.IGNORECASE)
_NEVER_EMPTY: Final = frozenset(
    {
        "cluster.id",
        "log.dir",
        "metadata.log.dir",
        "node.listener",
        "advertised.node.listener",
        "controller.listener.names",
    }
)


class Sources(msgspec.Struct, frozen=True):
    """The user's settings, by where they come from."""

    environment: Mapping[str, str]
    below_variables: Settings = {}
    above_variables: Settings = {}
    overrides: Settings = {}
    replaces_variables: bool = False


def default(text: str, origin: str = DEFAULT_ORIGIN) -> Setting:
    """A value that the image supplies in place of a `KAFKA_…` variable."""
    return Setting(text, origin, SettingSource.KAFKA_VARIABLE)


def text_of(settings: Settings, key: str) -> str:
    """The text of a key, or an empty text."""
    return settings[key].text.strip() if key in settings else ""


def layered(sources: Sources, *, for_member: bool = False) -> dict[str, Setting]:
    """The user's settings. All `KAFKA_…` variables count, if any of them or a file describes a broker.

    With `for_member`, they count only as for `kraft-node run`: beside a node's id or roles.
    """
    variables = _variables(sources)
    files = {**sources.below_variables, **sources.above_variables}
    from_variables = from_environment(variables, for_broker=True)
    from_host_name = {} if for_member else _from_host_name(sources.environment)
    if sources.replaces_variables:
        from_host_name = {}
        from_variables = {
            key: setting for key, setting in from_variables.items() if not _is_replaced(key, setting)
        }
    elif for_member or not is_written_for_kafka(files | from_variables | from_host_name):
        from_variables = from_environment(variables)
    own = {
        key: setting
        for key, setting in from_variables.items()
        if setting.source is SettingSource.KRAFT_VARIABLE
    }
    return {
        **from_host_name,
        **sources.below_variables,
        **from_variables,
        **sources.above_variables,
        **own,
        **sources.overrides,
    }


def replaced_variables(sources: Sources) -> list[str]:
    """The variables that set a key of a broker, and have no effect because a file replaces them."""
    if not sources.replaces_variables:
        return []
    settings = from_environment(_variables(sources), for_broker=True).items()
    return sorted(
        setting.origin for key, setting in settings if _is_replaced(key, setting) and find_broker_key(key)
    )


def _variables(sources: Sources) -> dict[str, str]:
    return {
        name: text
        for name, text in sources.environment.items()
        if name not in _OF_START_SCRIPTS and (text.strip() or _means_something_empty(name))
    }


def _means_something_empty(variable: str) -> bool:
    """Whether an empty variable counts. Templates and `${NAME}` leave empty what they do not want to set.

    A key for security always counts, so that a forgotten password opens nothing.
    """
    for name in from_environment({variable: ""}, for_broker=True):
        if _SECURITY_KEY.search(name):
            return True
        if name not in _NEVER_EMPTY and (key := find_broker_key(name)):
            with suppress(ValueError):
                checked_value(key, "")
                return True
    return False


def _is_replaced(key: str, setting: Setting) -> bool:
    return setting.source is SettingSource.KAFKA_VARIABLE and key not in _BESIDE_ANY_FILE


def variables_ask_for_security(settings: Settings) -> bool:
    """Whether a `KAFKA_…` variable sets a broker's key for TLS, logins or ACLs, or names such a protocol."""
    return any(
        _SECURITY_KEY.search(key) or ("listener" in key and _SECURE_PROTOCOL.search(setting.text))
        for key, setting in settings.items()
        if setting.source is SettingSource.KAFKA_VARIABLE and find_broker_key(key)
    )


def is_written_for_kafka(settings: Settings) -> bool:
    """Whether a file or a `KAFKA_…` variable sets a key of a broker. Other software uses CLUSTER_ID too."""
    return any(
        setting.source in {SettingSource.FILE, SettingSource.KAFKA_VARIABLE}
        and setting.origin != "CLUSTER_ID"
        and find_broker_key(key)
        for key, setting in settings.items()
    )


def _from_host_name(environment: Mapping[str, str]) -> dict[str, Setting]:
    """The variables of Kafka before 3.0, which files with `KAFKA_CREATE_TOPICS` still have.

    Wurstmeister's early images let a file name the advertised listener, which may give it TLS or logins, and
    a second listener for the brokers.
    """
    host = environment.get(_HOST_NAME, "")
    outer = environment.get(_OUTER_NAME)
    if not host and not outer:
        return {}
    inner_port = environment.get("KAFKA_PORT", "") if outer else ""
    inner_port = inner_port if inner_port.isdecimal() else str(DEFAULT_KAFKA_PORT)
    port = environment.get(_PORT) or inner_port
    if not outer:
        return {"advertised.listeners": default(f"PLAINTEXT://{host}:{port}", _HOST_NAME)}
    inner = environment.get(_INNER_NAME) or outer
    first = "" if inner == outer else f"{inner}://:{inner_port},"
    return {
        "listeners": default(f"{first}{outer}://:{port}", _OUTER_NAME),
        "advertised.listeners": default(f"{first}{outer}://{host}:{port}", _OUTER_NAME),
        "inter.broker.listener.name": default(inner, _INNER_NAME),
    }


def listener_defaults(given: Settings) -> dict[str, Setting]:
    """As in the images of Apache and Confluent, a node listens on the ports that it advertises."""
    defaults = {}
    advertised = listeners_in(given, "advertised.listeners")
    is_derived = advertised and given["advertised.listeners"].origin == _ADVERTISED
    if is_derived:
        derived = ",".join(f"{name}://{Address('', address.port)}" for name, address in advertised)
        defaults["listeners"] = default(derived, _ADVERTISED)
    if text_of(given, "process.roles") and _CONTROLLER in dict(listeners_in(given, "listeners")):
        defaults["controller.listener.names"] = default(_CONTROLLER)
    return defaults


def listeners_in(settings: Settings, key: str) -> tuple[ListenerAddress, ...]:
    """The listeners of a key. The node's configuration reports a wrong value."""
    with suppress(ValueError):
        return parse_listeners(text_of(settings, key))
    return ()


def listener_protocols(settings: Settings) -> dict[str, SecurityProtocol]:
    """The protocol of each listener, as far as the settings are valid."""
    protocols = {}
    with suppress(ValueError):
        named = parse_protocols(text_of(settings, "listener.security.protocol.map"))
        for name in (*dict(listeners_in(settings, "listeners")), *controller_listeners(settings)):
            protocols[name] = protocol_of(name, named) or SecurityProtocol.PLAINTEXT
    return protocols


def controller_listeners(settings: Settings) -> list[str]:
    """The names in `controller.listener.names`."""
    return parse_items(text_of(settings, "controller.listener.names").upper())
