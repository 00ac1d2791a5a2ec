"""Finds broker keys outside the node's own table: Kafka's other keys, and keys of single listeners.

The tables of Kafka's other keys are loaded on first use. Most nodes never need them.
"""

import re
from collections.abc import Mapping
from functools import cache
from typing import Final

from msgspec.structs import replace

from metadata.configs.broker_keys import BROKER_KEYS
from metadata.configs.sasl_keys import LOGINS
from metadata.configs.types import (
    NO_EFFECT,
    Anything,
    ConfigKey,
    ConfigType,
    KafkaKey,
    KeyScope,
    Unsupported,
    UpdateMode,
    Validator,
)

_PER_LISTENER: Final = ("max.connections", "max.connection.creation.rate", "num.network.threads")
_SECURITY: Final = r"(ssl|sasl|security|authorizer|principal)\..+|connections\.max\.reauth\.ms"
_LISTENER_PREFIX: Final = "listener.name."
_LONGEST_LISTENER: Final = 255
_ENDING: Final = re.compile(rf"\.({'|'.join(_PER_LISTENER)}|{_SECURITY})\Z", re.DOTALL)
_NO_SECURITY: Final = "This security setting is unknown. Check its spelling in docs/configuration.md."


@cache
def foreign_keys() -> Mapping[str, ConfigKey]:
    """Kafka's broker keys that no part of a node reads, by name."""
    from metadata.configs.ignored_keys import IGNORED_KEYS
    from metadata.configs.unsupported_keys import UNSUPPORTED_KEYS

    keys: dict[str, ConfigKey] = {}
    for reason, rows in IGNORED_KEYS.items():
        keys |= {row.name: _key(row, f"{reason} {NO_EFFECT}", Anything()) for row in rows}
    for reason, rows in UNSUPPORTED_KEYS.items():
        keys |= {row.name: _key(row, reason, Unsupported(row.default, reason)) for row in rows}
    return keys


def _key(row: KafkaKey, doc: str, limits: Validator) -> ConfigKey:
    update = UpdateMode.CLUSTER_WIDE if row.dynamic else UpdateMode.READ_ONLY
    return ConfigKey(row.name, row.type, row.default, doc, limits=limits, scope=KeyScope.NODE, update=update)


def listener_key_name(listener: str, name: str) -> str:
    """The key that sets `name` for one listener."""
    return f"listener.name.{listener.lower()}.{name}"


def find_broker_key(name: str) -> ConfigKey | None:
    """The broker key of this name, or None if Kafka does not know it either."""
    return BROKER_KEYS.get(name) or _listener_key(name) or foreign_keys().get(name)


def _listener_key(name: str) -> ConfigKey | None:
    """`listener.name.<listener>.<key>`. The listener may have dots, and be followed by a SASL mechanism."""
    if not name.startswith(_LISTENER_PREFIX):
        return None
    # A key may end like another key, as `ssl.principal.mapping.rules` does. The longest known key counts.
    first = len(_LISTENER_PREFIX) + 1
    endings = [
        found[1]
        for at in range(first, min(len(name), first + _LONGEST_LISTENER))
        if (found := _ENDING.match(name, at))
    ]
    if not endings:
        return None
    # A listener cannot have an authorizer of its own.
    known = (find_broker_key(ending) for ending in endings if not ending.startswith("authorizer."))
    base = next(filter(None, known), None) or plugin_key(endings[-1])
    # Logins are read at the start. A stored list of users would look as if it were in force.
    return replace(
        base, name=name, update=UpdateMode.READ_ONLY if base in LOGINS else UpdateMode.CLUSTER_WIDE
    )


def plugin_key(name: str) -> ConfigKey:
    """A stand-in for an unknown key. Kafka keeps such keys for plugins, and never shows their values."""
    limits = Unsupported(None, _NO_SECURITY) if re.fullmatch(_SECURITY, name) else Anything()
    return ConfigKey(
        name,
        ConfigType.UNKNOWN,
        None,
        NO_EFFECT,
        limits=limits,
        scope=KeyScope.NODE,
        update=UpdateMode.READ_ONLY,
    )
