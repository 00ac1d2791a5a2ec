"""Finds the SCRAM account of a user or a delegation token in the metadata, or makes an account up."""

import hashlib
from base64 import b64encode
from collections.abc import Mapping
from functools import lru_cache, partial
from typing import Final, NamedTuple

from kafkawire.access.scram_keys import DIGESTS, MIN_ITERATIONS, SALT_BYTES, ScramKeys, derive_keys
from kraft.server.config.values import Secret
from kraft.server.security.sasl.delegation import stored_hmac
from kraft.server.security.sasl.scram import Account
from kraft.server.security.sasl.steps import LoginIdentity, LoginRefused
from metadata.image import MetadataImage, ScramKey
from metadata.records import ScramMechanism, UserScramCredentialRecord

CACHED_TOKENS: Final = 4096
_BASE_36: Final = (b"0123456789abcdefghijklmnopqrstuvwxyz" * 8)[:256]
"""Translates bytes to the characters of the salts that Kafka's tools make."""


class _Shape(NamedTuple):
    """What a challenge shows of a credential, beside the salt itself."""

    iterations: int
    salt_bytes: int
    is_alphanumeric: bool


def identity_of(stored: UserScramCredentialRecord) -> LoginIdentity:
    """The identity of whoever has logged in with this credential."""
    key = ScramKey(stored.name, stored.mechanism)
    return LoginIdentity(f"User:{stored.name}", credential=key, created_offset=stored.created_offset)


class ScramAccounts:
    """`seed` is secret and the same on all nodes, so that a made-up salt is as constant as a real salt."""

    def __init__(self, seed: bytes, token_key: Secret | None) -> None:
        self._token_key = token_key
        self._token_keys = lru_cache(CACHED_TOKENS)(derive_keys)
        self._seed = hashlib.sha256(b"kraft made-up salts" + seed).digest()
        self._shaped: Mapping[ScramKey, UserScramCredentialRecord] | None = None
        self._shapes: dict[ScramMechanism, list[_Shape]] = {}

    def of_user(self, image: MetadataImage, mechanism: ScramMechanism, user: str) -> Account:
        """The user's account. Known and unknown users cost the same."""
        made_up = self._made_up(
            image, mechanism, LoginRefused(f"unknown user, or no {mechanism.label} password", user)
        )
        stored = image.scram_credentials.get(ScramKey(user, mechanism))
        if stored is None:
            return made_up
        keys = ScramKeys(stored.stored_key, stored.server_key)
        return Account(identity_of(stored), stored.salt, stored.iterations, lambda: keys)

    def of_token(
        self, image: MetadataImage, mechanism: ScramMechanism, token_id: str, now_ms: int
    ) -> Account:
        """The account of a delegation token, whose keys are derived at its first login."""
        token = image.delegation_tokens.get(token_id)
        if self._token_key is None:
            reason = "delegation tokens are off. Set delegation.token.secret.key"
        elif token is None:
            reason = "unknown delegation token"
        elif token.expiry_ms < now_ms:
            reason = "the delegation token has expired"
        elif (hmac := stored_hmac(self._token_key, token)) is None:
            reason = "the delegation token was made with another delegation.token.secret.key"
        else:
            salt = self._salt(mechanism, token_id, SALT_BYTES)
            keys = partial(self._token_keys, mechanism.label, b64encode(hmac), salt, MIN_ITERATIONS)
            identity = LoginIdentity(token.owner, token.expiry_ms, token_id=token_id)
            return Account(identity, salt, MIN_ITERATIONS, keys, is_slow=True)
        return self._made_up(image, mechanism, LoginRefused(reason, token_id))

    def _made_up(self, image: MetadataImage, mechanism: ScramMechanism, refusal: LoginRefused) -> Account:
        """An account that looks like those of the real users, and that no password fits."""
        shape = self._shape(image, mechanism, refusal.user)
        salt = self._salt(mechanism, refusal.user, shape.salt_bytes)
        if shape.is_alphanumeric:
            salt = salt.translate(_BASE_36)
        nothing = bytes(hashlib.new(DIGESTS[mechanism.label]).digest_size)
        keys = ScramKeys(nothing, nothing)
        return Account(refusal, salt, shape.iterations, lambda: keys)

    def _shape(self, image: MetadataImage, mechanism: ScramMechanism, name: str) -> _Shape:
        """The shape of a real credential, chosen by the name. So each shape is as common as among the users.

        The shapes are sorted, so that a new user changes the shape of few names.
        """
        if image.scram_credentials is not self._shaped:
            self._shaped = image.scram_credentials
            self._shapes = {scram_mechanism: [] for scram_mechanism in ScramMechanism}
            for stored in self._shaped.values():
                shape = _Shape(stored.iterations, len(stored.salt), stored.salt.isalnum())
                self._shapes[stored.mechanism].append(shape)
            for shapes in self._shapes.values():
                shapes.sort()
        shapes = self._shapes[mechanism] or [_Shape(MIN_ITERATIONS, SALT_BYTES, False)]
        choice = hashlib.shake_256(self._seed + b"\xff" + name.encode(errors="replace")).digest(8)
        return shapes[int.from_bytes(choice) * len(shapes) >> 64]

    def _salt(self, mechanism: ScramMechanism, name: str, size: int) -> bytes:
        return hashlib.shake_256(self._seed + bytes([mechanism]) + name.encode(errors="replace")).digest(size)
