"""The catalog's tokens. A token repeats a caller's login for a while, and is checked like that login."""

import base64
import hmac
import secrets
from collections.abc import Callable
from typing import Final

import msgspec

from kraft.server.security.sasl.steps import LoginIdentity
from metadata.image import MetadataImage

PREFIX: Final = "kraft-iceberg."
LIFETIME_SECONDS: Final = 3600
RENEWABLE_SECONDS: Final = 86_400
CATALOG: Final = ""
"""The scope of a token for the catalog. The scope of a token for files is their table's folder."""


class Login(msgspec.Struct, frozen=True, array_like=True):
    """The login that a token repeats. `password_mark` changes with the user's password."""

    identity: LoginIdentity
    password_mark: bytes
    at: float


class _Claims(msgspec.Struct, frozen=True, array_like=True):
    login: Login
    scope: str
    until: float


class Tokens:
    """The key never leaves the process, so a token opens only this broker, and ends with its restart."""

    def __init__(self, monotonic: Callable[[], float], image: Callable[[], MetadataImage]) -> None:
        self._now = monotonic
        self._image = image
        self._key = secrets.token_bytes(32)

    def login_of(self, identity: LoginIdentity) -> Login:
        """The login of a caller that has just shown its password, or another proof."""
        return Login(identity, self._password_mark(identity), self._now())

    def may_renew(self, login: Login) -> bool:
        """Whether a token of this login may be exchanged for a new token, without another proof."""
        return self._now() < login.at + RENEWABLE_SECONDS

    def issue(self, login: Login, scope: str) -> str:
        """A new token."""
        claims = msgspec.json.encode(_Claims(login, scope, self._now() + LIFETIME_SECONDS))
        return PREFIX + base64.urlsafe_b64encode(self._signature(claims) + claims).decode().rstrip("=")

    def login_in(self, token: str, scope: str) -> Login | None:
        """None for a token that is forged, has expired, has another scope, or is from a former password."""
        try:
            data = base64.urlsafe_b64decode(token.removeprefix(PREFIX) + "==")
        except ValueError:
            return None
        if not hmac.compare_digest(data[:32], self._signature(data[32:])):
            return None
        claims = msgspec.json.decode(data[32:], type=_Claims)
        has_same_password = claims.login.password_mark == self._password_mark(claims.login.identity)
        is_valid = claims.scope == scope and self._now() < claims.until and has_same_password
        return claims.login if is_valid else None

    def _password_mark(self, identity: LoginIdentity) -> bytes:
        """The mark is keyed, because the holder of a token can read it."""
        stored = self._image().scram_credentials.get(identity.credential) if identity.credential else None
        return b"" if stored is None else self._signature(b"password " + stored.stored_key)[:16]

    def _signature(self, claims: bytes) -> bytes:
        return hmac.digest(self._key, claims, "sha256")
