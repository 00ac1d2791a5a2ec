"""The server's side of PLAIN (RFC 4616)."""

import hashlib
import hmac
from collections.abc import Mapping
from typing import Final

from kraft.server.config.values import Secret
from kraft.server.security.sasl.steps import (
    OTHER_AUTHORIZATION_ID,
    Accepted,
    LoginIdentity,
    LoginRefused,
    Outcome,
)

_INVALID: Final = "Authentication failed: Invalid username or password"
_NOBODY: Final = Secret("")


def check_plain(users: Mapping[str, Secret], user: str, password: bytes) -> LoginIdentity | LoginRefused:
    """Compare a password. The time depends neither on the user nor on the length of the right password."""
    known = users.get(user, _NOBODY)
    fits = hmac.compare_digest(hashlib.sha256(known.reveal()).digest(), hashlib.sha256(password).digest())
    if known is _NOBODY:
        return LoginRefused("unknown user", user, _INVALID)
    return (
        LoginIdentity(f"User:{user}") if fits and password else LoginRefused("wrong password", user, _INVALID)
    )


class Plain:
    """Takes one message: authorization id, user and password. The texts for the client are Kafka's."""

    def __init__(self, users: Mapping[str, Secret]) -> None:
        self._users = users

    def respond(self, message: bytes) -> Outcome:
        """See `Mechanism`."""
        parts = message.split(b"\0", 3)
        if len(parts) != 3:
            told = f"Invalid SASL/PLAIN response: expected 3 tokens, got {len(parts)}"
            return LoginRefused("malformed PLAIN message", told=told)
        acts_as, name, password = parts
        user = name.decode(errors="replace")
        if not name or not password:
            missing = "password" if name else "username"
            return LoginRefused(f"no {missing}", user, f"Authentication failed: {missing} not specified")
        verdict = check_plain(self._users, user, password)
        if isinstance(verdict, LoginRefused):
            return verdict
        if acts_as not in {b"", name}:
            return LoginRefused("the authorization id names another user", user, OTHER_AUTHORIZATION_ID)
        return Accepted(verdict)
