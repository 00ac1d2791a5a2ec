"""The SASL mechanisms with a password: PLAIN (RFC 4616) and SCRAM (RFC 5802, RFC 7677)."""

import hashlib
import hmac
import os
import re
from base64 import b64decode, b64encode
from collections.abc import Callable, Mapping
from functools import lru_cache, partial

from kraft.client.errors import SecurityError
from kraft.client.security.options import SaslExchange

ITERATIONS = range(4096, 65536 + 1)
"""Fewer iterations make a password easy to guess from the proof. More would block the event loop."""

_DIGESTS = {"SCRAM-SHA-256": "sha256", "SCRAM-SHA-512": "sha512"}
_CHALLENGE = re.compile(
    rb"r=([^,]+),s=((?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}[A-Za-z0-9+/=]=)?),i=(\d{1,9})(?:,.*)?"
)


class PlainLogin:
    """Sends the password itself, so the connection should have TLS."""

    name = "PLAIN"

    def __init__(self, username: str, password: str) -> None:
        self._message = f"\0{username}\0{password}".encode()

    async def prepare(self) -> None:
        """Do nothing: the password is known."""

    async def authenticate(self, exchange: SaslExchange) -> None:
        """Send the name and the password."""
        await exchange(self._message)


def _random_nonce() -> bytes:
    return os.urandom(24).hex().encode()


class ScramLogin:
    """Proves that both sides know the password. As in Kafka, the password is UTF-8 without SASLprep."""

    def __init__(
        self,
        name: str,
        username: str,
        password: str,
        extensions: Mapping[str, str] | None = None,
        nonce: Callable[[], bytes] = _random_nonce,
    ) -> None:
        self.name = name
        self._digest = _DIGESTS[name]
        self._username = username.replace("=", "=3D").replace(",", "=2C").encode()
        self._extensions = "".join(f",{key}={value}" for key, value in (extensions or {}).items()).encode()
        self._nonce = nonce
        self._salted = lru_cache(1)(partial(hashlib.pbkdf2_hmac, self._digest, password.encode()))

    async def prepare(self) -> None:
        """Do nothing: the password is known."""

    async def authenticate(self, exchange: SaslExchange) -> None:
        """Answer the broker's challenge, and verify the broker's signature."""
        own_nonce = self._nonce()
        first = b"n=%s,r=%s%s" % (self._username, own_nonce, self._extensions)
        challenge = await exchange(b"n,," + first)
        nonce, salt, iterations = _parse_challenge(challenge, own_nonce)
        salted = self._salted(salt, iterations)
        final = b"c=biws,r=" + nonce
        transcript = b",".join((first, challenge, final))
        sign = partial(hmac.digest, digest=self._digest)
        key = sign(salted, b"Client Key")
        signature = sign(hashlib.new(self._digest, key).digest(), transcript)
        proof = bytes(left ^ right for left, right in zip(key, signature, strict=True))
        verifier = await exchange(final + b",p=" + b64encode(proof))
        expected = b"v=" + b64encode(sign(sign(salted, b"Server Key"), transcript))
        if not hmac.compare_digest(verifier.partition(b",")[0], expected):
            raise SecurityError(
                "The broker did not prove that it knows the SCRAM password. Check the address."
            )


def _parse_challenge(challenge: bytes, own_nonce: bytes) -> tuple[bytes, bytes, int]:
    """Return the nonce, the salt and the iterations."""
    found = _CHALLENGE.fullmatch(challenge)
    if found is None or not found[1].startswith(own_nonce):
        raise SecurityError("The broker's SCRAM challenge is malformed or replayed. Check the address.")
    iterations = int(found[3])
    if iterations not in ITERATIONS:
        raise SecurityError(
            f"The broker asks for {iterations} SCRAM iterations. "
            f"Create the user's credential with {ITERATIONS[0]} to {ITERATIONS[-1]} iterations."
        )
    return found[1], b64decode(found[2]), iterations
