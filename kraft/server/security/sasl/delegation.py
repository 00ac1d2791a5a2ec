"""The passwords of delegation tokens. They derive from `delegation.token.secret.key`, and are not stored."""

import hashlib
import hmac

from kraft.server.config.values import Secret
from metadata.records import DelegationTokenRecord


def token_hmac(key: Secret, token_id: str) -> bytes:
    """The token's HMAC, as Kafka makes it. The HMAC's base64 is the password for SCRAM."""
    return hmac.digest(key.reveal(), token_id.encode(), "sha512")


def fingerprint(digest: bytes) -> bytes:
    """What the metadata know of an HMAC."""
    return hashlib.sha256(digest).digest()


def stored_hmac(key: Secret, token: DelegationTokenRecord) -> bytes | None:
    """The HMAC of a stored token; None if the token was made with another key."""
    found = token_hmac(key, token.token_id)
    return found if fingerprint(found) == token.fingerprint else None
