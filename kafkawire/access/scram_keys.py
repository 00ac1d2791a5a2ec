"""Derives the keys that SCRAM stores in place of a password (RFC 5802)."""

import hashlib
import hmac
from typing import Final, NamedTuple

MIN_ITERATIONS: Final = 4096
MAX_ITERATIONS: Final = 16384
SALT_BYTES: Final = 32

DIGESTS: Final = {"SCRAM-SHA-256": "sha256", "SCRAM-SHA-512": "sha512"}
"""The hash function of each mechanism."""


class ScramKeys(NamedTuple):
    """`stored_key` verifies a client's proof, and `server_key` signs the server's reply."""

    stored_key: bytes
    server_key: bytes


def keys_of(mechanism: str, salted_password: bytes) -> ScramKeys:
    """The keys of a salted password."""
    digest = DIGESTS[mechanism]
    client_key = hmac.digest(salted_password, b"Client Key", digest)
    server_key = hmac.digest(salted_password, b"Server Key", digest)
    return ScramKeys(hashlib.new(digest, client_key).digest(), server_key)


def derive_keys(mechanism: str, password: bytes, salt: bytes, iterations: int) -> ScramKeys:
    """The keys of a password. Takes milliseconds."""
    return keys_of(mechanism, hashlib.pbkdf2_hmac(DIGESTS[mechanism], password, salt, iterations))
