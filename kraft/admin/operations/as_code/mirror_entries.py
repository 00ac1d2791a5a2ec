"""Converts between a mirror, its resource, and its entry in a file.

A resource has the source's address, and the settings that differ from their defaults. Lists are JSON.
"""

import json
import re
from collections.abc import Mapping
from typing import Any, Final

from kafkawire.private.mirrors import ListedMirror, MirrorSettings
from kraft.admin.operations.as_code.entries import at, whole_number
from kraft.admin.operations.as_code.resources import (
    NOWHERE,
    REPLICATION_FACTOR,
    Kind,
    PasswordSource,
    Resource,
)
from kraft.admin.operations.as_code.yaml_tree import Node
from kraft.admin.operations.topics.limits import MAX_REPLICATION_FACTOR
from kraft.admin.operations.units import format_config_value, parse_duration_ms, parse_size

SOURCE: Final = "source"
_LOGIN: Final = "source_config"
_LISTS: Final = ("topics", "excluded", "groups")
_SWITCHES: Final = ("acls", "quotas", "schemas")
_SCHEMAS_TOPIC: Final = "schemas_topic"
_FIELDS: Final = {
    key: key for key in (*_LISTS, *_SWITCHES, _SCHEMAS_TOPIC, REPLICATION_FACTOR, "throttle")
} | {"refresh": "refresh_ms"}
"""The field of MirrorSettings for each key. A pause is temporary, and has no key."""
_UNITS: Final = {"throttle": parse_size, "refresh": parse_duration_ms}
_ADDRESSES: Final = re.compile(r"[\w.:%\[\]-]+(, *[\w.:%\[\]-]+)*")


def read_mirror(name: str, node: Node) -> Resource:
    """The mirror of an entry."""
    entries = node.entries(f"mirror {name}")
    if "password" in entries:
        advice = f"Name a file of client properties with {_LOGIN}."
        raise entries["password"].place.mistake("a password does not belong in this file", advice)
    fields = node.fields(f"mirror {name}", (SOURCE, _LOGIN, *_FIELDS), {"exclude": "excluded"})
    if not {SOURCE, "topics"} <= fields.keys():
        advice = "Add `source: HOST:PORT`, and names or patterns like `topics: ['*']`."
        raise node.place.mistake(f"mirror {name} needs a source and topics", advice)
    address = ",".join(fields[SOURCE].texts(SOURCE))
    if not _ADDRESSES.fullmatch(address):
        raise fields[SOURCE].place.mistake("the source is not host:port", f"Credentials belong in {_LOGIN}.")
    given = {field: _setting(key, fields[key]) for key, field in _FIELDS.items() if key in fields}
    login = (
        PasswordSource(fields[_LOGIN].text(_LOGIN), True, fields[_LOGIN].place) if _LOGIN in fields else None
    )
    return Resource(Kind.MIRROR, name, _values(address, MirrorSettings(**given)), node.place, password=login)


def _setting(key: str, node: Node) -> Any:
    if key in _LISTS and node.value is not None:
        return tuple(node.texts(key))
    if key == REPLICATION_FACTOR:
        return whole_number(node, key, range(1, MAX_REPLICATION_FACTOR + 1))
    text = node.text(key)
    if key == _SCHEMAS_TOPIC:
        return text
    if key in _UNITS:
        with at(node.place):
            return _UNITS[key](text)
    if text.lower() not in ("true", "false"):
        raise node.place.mistake(f"{key} cannot be {text[:40]!r}", "Choose from true, false.")
    return text.lower() == "true"


def _values(address: str, settings: MirrorSettings) -> dict[str, str]:
    values = {SOURCE: address.replace(" ", "")}
    defaults = MirrorSettings()
    for key, field in _FIELDS.items():
        value = getattr(settings, field)
        if value != getattr(defaults, field) or key == "topics":
            values[key] = _text(key, value)
    return values


def _text(key: str, value: Any) -> str:
    if key == "throttle":
        return format_config_value(".bytes", str(value))
    if key == "refresh":
        return f"{value}ms" if value % 1000 else format_config_value(".ms", str(value))
    return json.dumps(sorted(set(value)) if key in _LISTS else value, ensure_ascii=False)


def mirror_resource(mirror: ListedMirror) -> Resource:
    """The resource of a cluster's mirror. A secured source gets the name of a file for its login."""
    source = mirror.source
    login = PasswordSource(f"{mirror.name}.properties", True, NOWHERE)
    values = _values(source.bootstrap, mirror.settings)
    return Resource(
        Kind.MIRROR, mirror.name, values, password=login if source.uses_tls or source.mechanism else None
    )


def mirror_entry(mirror: Resource) -> dict[str, object]:
    """The entry that `read_mirror` reads."""
    entry = {
        key: text if key in (SOURCE, *_UNITS) else json.loads(text) for key, text in mirror.values.items()
    }
    return entry | ({_LOGIN: mirror.password.name} if mirror.password else {})


def mirror_settings(values: Mapping[str, str], *, is_paused: bool) -> MirrorSettings:
    """The settings of a resource."""
    given: dict[str, Any] = {}
    for key in values.keys() & _FIELDS:
        value = _UNITS[key](values[key]) if key in _UNITS else json.loads(values[key])
        given[_FIELDS[key]] = tuple(value) if isinstance(value, list) else value
    return MirrorSettings(**given, is_paused=is_paused)
