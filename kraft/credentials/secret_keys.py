"""Tells a node's secret keys by their names, and names the variables that keep them off a command line."""

from typing import Final

_ENDINGS: Final = (
    ".password",
    ".passphrase",
    ".secret",
    ".secret.key",
    ".secret.previous",
    ".jaas.config",
    ".keystore.key",
    ".secrets.key",
    ".storage.options",
)


def is_secret_key(key: str) -> bool:
    """Whether the key's value is a secret. Certificates are not: each caller of a listener sees them."""
    return key.endswith(_ENDINGS)


def variable_of(key: str) -> str:
    """The environment variable that sets a node's key."""
    return "KRAFT_" + key.replace("_", "__").replace("-", "___").replace(".", "_").upper()
