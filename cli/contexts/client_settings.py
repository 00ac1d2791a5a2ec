"""Reads the settings of other Kafka clients, and gives each setting one name."""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from kraft.operations.errors import translated
from kraft.operations.target import REGISTRY_AUTHORITY, REGISTRY_KEYS, REGISTRY_LOGIN
from kraft.sdk.settings import dialects
from kraft.sdk.settings.parsing import read_properties

ADDRESS: Final = "bootstrap.servers"

_REGISTRY_SYNONYMS: Final = {
    "schema.registry.basic.auth.user.info": REGISTRY_LOGIN,
    "schema.registry.ssl.ca.location": REGISTRY_AUTHORITY,
}
_OF_CONNECTIONS: Final = re.compile(
    r"(bootstrap|security|ssl|sasl|enable\.ssl)\..*|client\.id|request\.timeout\.ms"
)


def canonical(settings: Mapping[str, object]) -> dict[str, str]:
    """Rename synonyms, so that a later source overrides an earlier source in any spelling."""
    renamed = {}
    for written, given in settings.items():
        for keyword, value in dialects.translated(written.replace(".", "_"), given, {}):
            key = keyword.replace("_", ".")
            renamed[_REGISTRY_SYNONYMS.get(key, key)] = (
                str(value).lower() if isinstance(value, bool) else str(value)
            )
    return renamed


def read_client_file(path: Path) -> dict[str, str]:
    """All settings in the properties of a Java client or of kcat. Raises OperationError."""
    with translated():
        return canonical(read_properties(path))


def of_connections(settings: Mapping[str, str]) -> dict[str, str]:
    """The settings that reach a cluster. An application's file also has its serializers and its group."""
    return {
        key: value
        for key, value in settings.items()
        if value and (key in REGISTRY_KEYS or _OF_CONNECTIONS.fullmatch(key))
    }
