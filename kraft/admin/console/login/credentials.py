"""A user's password or token, from the login form or from an Authorization header."""

import re
from base64 import b64decode, urlsafe_b64decode
from typing import Final

import msgspec

from kraft.admin.console.guard import ApiError

MAX_PASSWORD: Final = 4096
MAX_TOKEN: Final = 65_536
"""As on a SASL listener."""
_MAX_NAME: Final = 1000


def login_needed(reason: str, next_step: str = "Log in.") -> ApiError:
    """The error with status 401. The challenge omits Basic, for which a browser would open its own dialog."""
    error = ApiError(401, "denied", reason, next_step)
    error.headers["WWW-Authenticate"] = 'Bearer realm="kraft"'
    return error


class _Claims(msgspec.Struct):
    sub: str


class Credentials(msgspec.Struct, frozen=True):
    """A name with its password, or a token without a name. Raises ApiError if SASL cannot carry them."""

    name: str | None
    secret: str

    def __post_init__(self) -> None:
        if self.name is None:
            if len(self.secret) > MAX_TOKEN or not re.fullmatch(r"[!-~]+", self.secret):
                raise login_needed("the token is malformed", "Give the token alone, without white space.")
        elif not (_fits(self.name, _MAX_NAME) and _fits(self.secret, MAX_PASSWORD)):
            raise login_needed("the name or the password is empty or malformed", "Give both.")

    def __repr__(self) -> str:
        return "<credentials>"

    @property
    def principal(self) -> str:
        """The user's name for people and for limits. Only the brokers know the principal of a token."""
        if self.name is not None:
            return f"User:{self.name}"
        try:
            payload = urlsafe_b64decode(self.secret.split(".")[1] + "==")
            return f"User:{msgspec.json.decode(payload, type=_Claims).sub[:_MAX_NAME]}"
        except IndexError, ValueError, RecursionError, msgspec.DecodeError:
            return "the token's user"


def _fits(text: str, limit: int) -> bool:
    """Whether SASL can carry the text. In PLAIN, a NUL would begin another field."""
    return 0 < len(text) <= limit and not re.search("[\0\ud800-\udfff]", text)


def credentials_of_header(authorization: str) -> Credentials:
    """Read Basic (RFC 7617) or Bearer (RFC 6750). Raises ApiError."""
    scheme, _, value = authorization.strip().partition(" ")
    if scheme.lower() == "bearer":
        return Credentials(None, value.strip())
    if scheme.lower() != "basic":
        raise login_needed("the Authorization header has an unknown scheme", "Send Basic or Bearer.")
    try:
        name, _, password = b64decode(value.strip(), validate=True).decode().partition(":")
    except ValueError:
        raise login_needed("the Authorization header is malformed", "Send Basic in UTF-8.") from None
    return Credentials(name, password)
