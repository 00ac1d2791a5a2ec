"""Resolves the `ssl.*` keys of one listener."""

from collections.abc import Mapping
from typing import Final

from kraft.server.config import SecurityProtocol
from metadata.configs.foreign_keys import listener_key_name
from metadata.configs.tls_keys import TLS
from metadata.configs.types import format_value

_DEFAULTS: Final = {key.name: format_value(key.default) or "" for key in TLS}
_ALTERNATIVES: Final = (
    (("ssl.keystore.location",), ("ssl.keystore.key", "ssl.keystore.certificate.chain")),
    (("ssl.truststore.location",), ("ssl.truststore.certificates",)),
)
"""A store is a file or text. A listener's own store replaces the node's store of the other kind."""


def tls_key_of(name: str) -> str | None:
    """The name without its listener prefix, or None if it is no TLS key."""
    base = "ssl." + name.rpartition(".ssl.")[2] if name.startswith("listener.name.") else name
    return base if base in _DEFAULTS else None


def asks_for_nothing(name: str, text: str | None) -> bool:
    """Whether the value of a TLS key is empty or the default."""
    return (text or "").strip().lower() in {"", _DEFAULTS[tls_key_of(name) or name].lower()}


class TlsError(Exception):
    """A listener's TLS settings or files are wrong. The message is one line without secrets."""


class TlsSettings:
    """The text of each key for one listener; empty if unset. `given` has the node's keys, with secrets."""

    def __init__(self, listener: str, protocol: SecurityProtocol, given: Mapping[str, str]) -> None:
        self.listener = listener
        self.protocol = protocol
        own = {name: given[key] for name in _DEFAULTS if (key := listener_key_name(listener, name)) in given}
        shared = {name: given[name] for name in _DEFAULTS if name in given}
        if protocol.uses_sasl:
            shared.pop("ssl.client.auth", None)  # KIP-684
        for kinds in _ALTERNATIVES:
            for chosen, other in (kinds, kinds[::-1]):
                if any(map(own.get, chosen)):
                    shared = {name: text for name, text in shared.items() if name not in other}
        self._own = frozenset(own)
        self._values = {name: text.strip() for name, text in (_DEFAULTS | shared | own).items()}

    def __getitem__(self, name: str) -> str:
        return self._values[name]

    def __eq__(self, other: object) -> bool:
        return isinstance(other, TlsSettings) and vars(self) == vars(other)

    __hash__ = None  # type: ignore[assignment]

    def items_of(self, name: str) -> list[str]:
        """The items of a list."""
        return [item.strip() for item in self[name].split(",") if item.strip()]

    @property
    def paths(self) -> tuple[str, ...]:
        """The keys that name a file."""
        return tuple(name for name in ("ssl.keystore.location", "ssl.truststore.location") if self[name])

    def error(self, name: str, reason: object) -> TlsError:
        """An error that names the listener, and the key as it was given."""
        key = listener_key_name(self.listener, name) if name in self._own else name
        return TlsError(f"listener {self.listener}: {key}: {str(reason).rstrip('.')}.")
