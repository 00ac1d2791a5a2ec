"""Checks a caller of the schema registry against `schema.registry.jaas.config`."""

import base64
import hashlib
import hmac
from collections.abc import Mapping
from typing import Final

from kraft.server.config.values import Secret

_DIGEST: Final = b"MD5:"
"""Jetty's password files, which Confluent's registry reads, mark a digest in this way."""


def registry_user(header: str, users: Mapping[str, Secret]) -> str | None:
    """The user whose name and password are in an `Authorization` header, or None."""
    scheme, _, proof = header.partition(" ")
    try:
        name, _, password = base64.b64decode(proof.strip(), validate=True).partition(b":")
        user = name.decode()
    except ValueError:
        return None
    if scheme.lower() != "basic" or user not in users:
        return None
    expected = users[user].reveal()
    if expected.startswith(_DIGEST):
        expected = expected.removeprefix(_DIGEST).lower()
        password = hashlib.md5(password, usedforsecurity=False).hexdigest().encode()
    return user if hmac.compare_digest(password, expected) else None
