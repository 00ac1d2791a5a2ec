"""The server's side of SCRAM (RFC 5802, RFC 7677). As in Kafka, passwords are UTF-8 without SASLprep."""

import hashlib
import hmac
from base64 import b64encode
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

import msgspec

from kafkawire.access.scram_keys import ScramKeys
from kraft.server.security.sasl.scram_messages import ClientFinal, ClientFirst, parse_final, parse_first
from kraft.server.security.sasl.steps import (
    OTHER_AUTHORIZATION_ID,
    Accepted,
    Challenge,
    Derive,
    LoginIdentity,
    LoginRefused,
    Outcome,
    Step,
)


class Account(msgspec.Struct, frozen=True):
    """What a name stands for. An unknown name has an account too, whose `verdict` is a refusal."""

    verdict: LoginIdentity | LoginRefused
    salt: bytes
    iterations: int
    keys: Callable[[], ScramKeys]
    is_slow: bool = False
    """Whether the first call of `keys` derives them."""


class _Challenged(NamedTuple):
    first: ClientFirst
    nonce: bytes
    challenge: bytes


class Scram:
    """One login. `find` takes a name and whether it is a token's id. `nonce` is random and printable.

    An unknown user gets a challenge like any other, and fails at the proof, after the same work.
    """

    def __init__(self, digest: str, find: Callable[[str, bool], Account], nonce: bytes) -> None:
        self._digest = digest
        self._find = find
        self._own_nonce = nonce
        self._challenged: _Challenged | None = None

    def respond(self, message: bytes) -> Step:
        """See `Mechanism`."""
        challenged = self._challenged
        self._challenged = None
        try:
            if challenged is None:
                return self._challenge(parse_first(message))
            final = parse_final(message)
        except ValueError as error:
            return LoginRefused(str(error), challenged.first.user if challenged else "")
        first = challenged.first
        # Without this check a recorded login could be replayed (CVE-2024-56128). librdkafka before 2.6.1
        # puts its own nonce in front once more.
        if final.nonce not in {challenged.nonce, first.nonce + challenged.nonce}:
            return LoginRefused("the final message has another nonce", first.user)
        if final.binding not in {first.header, first.header[:1] + b",,"}:
            return LoginRefused("the final message has another channel binding", first.user)
        account = self._find(first.user, first.has_token)
        verify = partial(self._verify, challenged, final)
        return Derive(account.keys, verify) if account.is_slow else verify()

    def _challenge(self, first: ClientFirst) -> Outcome:
        if first.acts_as not in {"", first.user}:
            return LoginRefused("the authorization id names another user", first.user, OTHER_AUTHORIZATION_ID)
        account = self._find(first.user, first.has_token)
        nonce = first.nonce + self._own_nonce
        challenge = b"r=%s,s=%s,i=%d" % (nonce, b64encode(account.salt), account.iterations)
        self._challenged = _Challenged(first, nonce, challenge)
        return Challenge(challenge)

    def _verify(self, challenged: _Challenged, final: ClientFinal) -> Outcome:
        first = challenged.first
        account = self._find(first.user, first.has_token)  # the user may have been removed meanwhile
        keys = account.keys()
        transcript = b",".join((first.bare, challenged.challenge, final.signed))
        signature = hmac.digest(keys.stored_key, transcript, self._digest)
        fits = len(final.proof) == len(signature)
        if fits:
            client_key = (int.from_bytes(final.proof) ^ int.from_bytes(signature)).to_bytes(len(signature))
            fits = hmac.compare_digest(hashlib.new(self._digest, client_key).digest(), keys.stored_key)
        if isinstance(account.verdict, LoginRefused):
            return account.verdict
        if not fits:
            return LoginRefused("wrong password", first.user)
        return Accepted(
            account.verdict, b"v=" + b64encode(hmac.digest(keys.server_key, transcript, self._digest))
        )
