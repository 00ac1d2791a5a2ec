"""The server's side of OAUTHBEARER (RFC 7628, KIP-255). Extensions are accepted and ignored, as in Kafka."""

import re
from functools import partial
from typing import Final

from kraft.server.security.sasl.scram_messages import split_header
from kraft.server.security.sasl.steps import (
    Accepted,
    Challenge,
    LoginIdentity,
    LoginRefused,
    Outcome,
    Step,
    Verify,
)

MAX_MESSAGE: Final = 65_536
"""Bytes of the message, and so of a token."""

_PAIRS: Final = re.compile(rb"\x01((?:[A-Za-z]++=[\x20-\x7e\t\r\n]*+\x01)*+)\x01")
_BEARER: Final = re.compile(rb"(?i:bearer) ++([-\w~+/.]++=*+)")
_INVALID: Final = '{"status":"invalid_token"}'


def parse_initial(message: bytes) -> tuple[str, str]:
    """The authorization id and the token of `n,,^Aauth=Bearer token^A^A`. Raises ValueError."""
    if len(message) > MAX_MESSAGE:
        raise ValueError(f"an OAUTHBEARER message of {len(message)} bytes; at most {MAX_MESSAGE} are allowed")
    header, acts_as = split_header(message)
    pairs = _PAIRS.fullmatch(message, len(header))
    if pairs is None:
        raise ValueError("malformed first message")
    auth = dict(pair.split(b"=", 1) for pair in pairs[1].split(b"\1")[:-1]).get(b"auth", b"")
    bearer = _BEARER.fullmatch(auth)
    if bearer is None:
        raise ValueError("the first message has no bearer token")
    return acts_as, bearer[1].decode()


class OAuthBearer:
    """One login. A refused token is explained in a challenge; the client's next message gets the error."""

    def __init__(self) -> None:
        self._refusal: LoginRefused | None = None

    def respond(self, message: bytes) -> Step:
        """See `Mechanism`."""
        if self._refusal is not None:
            return self._refusal
        try:
            acts_as, token = parse_initial(message)
        except ValueError as error:
            return LoginRefused(str(error))
        return Verify(token, partial(self._conclude, acts_as))

    def _conclude(self, acts_as: str, verdict: LoginIdentity | LoginRefused) -> Outcome:
        if isinstance(verdict, LoginRefused):
            self._refusal = LoginRefused(verdict.reason, verdict.user, _INVALID)
            return verdict if verdict.is_temporary else Challenge(_INVALID.encode(), self._refusal)
        user = verdict.principal.partition(":")[2]
        if acts_as not in {"", user}:
            told = (
                f"Authentication failed: Client requested an authorization id ({acts_as:.200}) "
                f"that is different from the token's principal name ({user})"
            )
            return LoginRefused("the authorization id names another user", user, told)
        return Accepted(verdict)
