"""The catalog's tokens. A token repeats a caller's login for a while, and is checked like that login."""

from __future__ import annotations

import base64
import hmac
import secrets
from collections.abc import Callable
from typing import Final

import msgspec

from kraft.server.security.sasl.steps import LoginIdentity

PREFIX: Final = "kraft-iceberg."
LIFETIME_SECONDS: Final = 3600
CATALOG: Final = ""
"""The scope of a token for the catalog. The scope of a token for files is their table's folder."""


class _Claims(msgspec.Struct, frozen=True, array_like=True):
    identity: LoginIdentity
    scope: str
    until: float


class Tokens:
    """The key never leaves the process, so a token opens only this broker, and ends with its restart."""

    def __init__(self, monotonic: Callable[[], float]) -> None:
        self._now = monotonic
        self._key = secrets.token_bytes(32)

    def issue(self, identity: LoginIdentity, scope: str) -> str:
        """A new token."""
        claims = msgspec.json.encode(_Claims(identity, scope, self._now() + LIFETIME_SECONDS))
        return PREFIX + base64.urlsafe_b64encode(self._signature(claims) + claims).decode().rstrip("=")

    def identity_in(self, token: str, scope: str) -> LoginIdentity | None:
        """None for a token that is forged, has expired, or has another scope."""
        try:
            data = base64.urlsafe_b64decode(token.removeprefix(PREFIX) + "==")
        except ValueError:
            return None
        if not hmac.compare_digest(data[:32], self._signature(data[32:])):
            return None
        claims = msgspec.json.decode(data[32:], type=_Claims)
        return claims.identity if claims.scope == scope and self._now() < claims.until else None

    def _signature(self, claims: bytes) -> bytes:
        return hmac.digest(self._key, claims, "sha256")
