"""Checks a change of a listener's TLS settings before the change is stored."""

from collections.abc import Mapping
from typing import Final

from kraft.server.security.tls.contexts import ListenerTls, load, read_files
from kraft.server.security.tls.node_tls import check_validity
from kraft.server.security.tls.settings import TlsError, TlsSettings

_KEY_FILE = "ssl.keystore.location"
_KEY_TEXT = "ssl.keystore.key"
_ADVICE: Final = "Set {}=true in the configuration file, or replace the key store's file"


def check_change(settings: TlsSettings, current: ListenerTls | None) -> None:
    """Raise TlsError unless the settings can replace `current`. Reads files, so call it in a thread.

    As in Kafka, a new certificate must keep the name and the hosts by which clients know the broker.
    """
    loaded = load(settings, read_files(settings))
    check_validity(loaded, current)
    if current is None:
        return
    old = current.certificates[0]
    new = loaded.certificates[0]
    key = _KEY_FILE if settings[_KEY_FILE] else _KEY_TEXT
    for allowance, problem in (
        ("ssl.allow.dn.changes", old.subject.lower() != new.subject.lower() and f"is not for {old.subject}"),
        ("ssl.allow.san.changes", (lost := old.hosts - new.hosts) and f"lacks {', '.join(sorted(lost))}"),
    ):
        if problem and current.settings[allowance].lower() != "true":
            raise settings.error(key, f"the new certificate {problem}. {_ADVICE.format(allowance)}")


def check_storable(values: Mapping[str, str]) -> None:
    """Raise TlsError for a private key in the clear: dynamic configs are stored on the controllers' disks."""
    for name, text in values.items():
        if "PRIVATE KEY-----" in text.replace("ENCRYPTED PRIVATE KEY-----", ""):
            raise TlsError(
                f"{name}: the key would be stored in the clear. Encrypt it as PKCS #8, or name a file."
            )
