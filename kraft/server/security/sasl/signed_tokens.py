"""Verifies JSON Web Tokens against a provider's public keys. Only a node with OAuth imports this file.

The key decides the algorithm, never the token. Only algorithms with public keys are accepted, so neither
`none` nor an HMAC with a public key as its secret can pass.
"""

import hashlib
from base64 import b64decode, urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple

import jwt
import msgspec

from kraft.server.config.sasl_model import OAuthConfig
from kraft.server.security.sasl.oauthbearer import MAX_MESSAGE
from kraft.server.security.sasl.steps import LoginIdentity, LoginRefused

MAX_KEYS: Final = 100
MAX_ATTEMPTS: Final = 4
"""Keys that are tried for a token that names no key."""
MIN_RSA_BITS: Final = 2048
LONGEST_USER: Final = 1000

_ALGORITHMS: Final = {
    "RSA": ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512"),
    "P-256": ("ES256",),
    "P-384": ("ES384",),
    "P-521": ("ES512",),
    "Ed25519": ("EdDSA",),
    "Ed448": ("EdDSA",),
}
"""The algorithms of each key type or curve."""
_ACCEPTED: Final = frozenset(algorithm for algorithms in _ALGORITHMS.values() for algorithm in algorithms)
_PUBLIC_FIELDS: Final = ("kty", "crv", "n", "e", "x", "y")
_THUMBPRINTS: Final = {"x5t": "sha1", "x5t#S256": "sha256"}
"""The digest of each kind of thumbprint."""
_LAST_SECOND: Final = 2**40


class PublicKey(NamedTuple):
    """A key of a JWK set, and the algorithms that it may verify."""

    key_id: str | None
    algorithms: tuple[str, ...]
    key: Any
    thumbprints: frozenset[tuple[str, str]] = frozenset()
    """The kind and the value of each known thumbprint of the key's certificate, without padding."""


class _Header(msgspec.Struct):
    alg: str
    kid: str | None = None
    crit: object = None
    x5t: str | None = None
    x5t_s256: str | None = msgspec.field(default=None, name="x5t#S256")


class _KeySet(msgspec.Struct):
    keys: list[dict[str, Any]]


def parse_key_set(data: bytes) -> list[PublicKey]:
    """The keys for signatures in a JWK set. Other keys are left out. Raises ValueError."""
    try:
        listed = msgspec.json.decode(data, type=_KeySet).keys
    except msgspec.MsgspecError, RecursionError, ValueError:
        raise ValueError('not a JWK set, which is JSON like {"keys": […]}') from None
    if len(listed) > MAX_KEYS:
        raise ValueError(f"more than {MAX_KEYS} keys")
    return [key for described in listed if (key := _public_key(described))]


def _public_key(described: dict[str, Any]) -> PublicKey | None:
    kind = described.get("crv", described.get("kty"))
    key_id = described.get("kid")
    algorithms = tuple(
        algorithm
        for algorithm in _ALGORITHMS.get(str(kind), ())
        if described.get("alg", algorithm) == algorithm
    )
    if not algorithms or described.get("use", "sig") != "sig" or not isinstance(key_id, str | None):
        return None
    try:
        key = jwt.PyJWK(
            {name: described[name] for name in _PUBLIC_FIELDS if name in described}, algorithms[0]
        ).key
    except jwt.PyJWTError, ValueError, TypeError, KeyError:
        return None
    if kind == "RSA" and key.key_size < MIN_RSA_BITS:
        return None
    return PublicKey(key_id, algorithms, key, _thumbprints(described))


def _thumbprints(described: dict[str, Any]) -> frozenset[tuple[str, str]]:
    found = [(kind, described.get(kind)) for kind in _THUMBPRINTS]
    with suppress(LookupError, TypeError, ValueError):
        certificate = b64decode(described["x5c"][0])
        for kind, digest in _THUMBPRINTS.items():
            found.append((kind, urlsafe_b64encode(hashlib.new(digest, certificate).digest()).decode()))
    return frozenset((kind, value.rstrip("=")) for kind, value in found if isinstance(value, str))


def lacks_key(token: str, keys: Sequence[PublicKey]) -> bool:
    """Whether newer keys could change the token's verdict."""
    try:
        return not _named(_header(token), keys)
    except ValueError:
        return False


def verify(
    token: str, keys: Sequence[PublicKey], config: OAuthConfig, now_ms: int
) -> LoginIdentity | LoginRefused:
    """Check the signature, then the claims. A reason never quotes the token or its signature."""
    user = ""
    try:
        claims = _signed_claims(token, keys)
        user = _user(claims, config)
        _check_parties(claims, config)
        return LoginIdentity(f"User:{user}", _expiry_ms(claims, config.clock_skew, now_ms / 1000))
    except ValueError as error:
        return LoginRefused(str(error), user)


def _header(token: str) -> _Header:
    if len(token) > MAX_MESSAGE or token.count(".") != 2:
        raise ValueError("the token is not a JWT. Let the provider issue access tokens as JWTs")
    try:
        header = msgspec.json.decode(urlsafe_b64decode(token.partition(".")[0] + "=="), type=_Header)
    except msgspec.MsgspecError, RecursionError, ValueError:
        raise ValueError("the token's header is malformed") from None
    if header.alg not in _ACCEPTED:
        raise ValueError(f"the token's algorithm {header.alg:.20} is not accepted")
    if header.crit is not None:
        raise ValueError("the token has critical extensions")
    return header


def _named(header: _Header, keys: Sequence[PublicKey]) -> list[PublicKey]:
    """The keys that the header names. If no key has its thumbprint, those without one of that kind."""
    if header.kid is not None:
        return [key for key in keys if key.key_id == header.kid]
    values = zip(_THUMBPRINTS, (header.x5t, header.x5t_s256), strict=True)
    given = {kind: value.rstrip("=") for kind, value in values if value}
    return [key for key in keys if not key.thumbprints.isdisjoint(given.items())] or [
        key for key in keys if all(kind not in given for kind, _ in key.thumbprints)
    ]


def _signed_claims(token: str, keys: Sequence[PublicKey]) -> dict[str, Any]:
    header = _header(token)
    named = _named(header, keys)
    if not named:
        raise ValueError(
            f"the provider has no key {header.kid or header.x5t or header.x5t_s256 or '':.80}".rstrip()
        )
    fitting = [key for key in named if header.alg in key.algorithms]
    if not fitting:
        raise ValueError(f"the token's algorithm {header.alg} is not that of its key")
    for key in fitting[:MAX_ATTEMPTS]:
        try:
            payload = jwt.api_jws.decode(token, jwt.Key.load(key.key, header.alg), algorithms=[header.alg])
            return msgspec.json.decode(payload, type=dict[str, Any])
        except jwt.InvalidSignatureError:
            continue
        except jwt.PyJWTError, msgspec.MsgspecError, RecursionError, ValueError:
            raise ValueError("the token is malformed") from None
    if len(fitting) > MAX_ATTEMPTS:
        raise ValueError(
            f"the token names none of {len(fitting)} keys, and the first {MAX_ATTEMPTS} do not match"
        )
    raise ValueError("the token's signature is wrong")


def _user(claims: dict[str, Any], config: OAuthConfig) -> str:
    claim = claims.get(config.subject_claim)
    user = claim.strip() if isinstance(claim, str) else ""  # Kafka trims the name too
    if not 0 < len(user) <= LONGEST_USER:
        raise ValueError(f"the token's claim {config.subject_claim} names no user")
    return user


def _check_parties(claims: dict[str, Any], config: OAuthConfig) -> None:
    if claims.get("iss") != config.issuer:
        raise ValueError(f"the token's issuer is {claims.get('iss')!r:.100}, not {config.issuer!r}")
    audience = claims.get("aud")
    if not audience:
        raise ValueError("the token has no audience")
    if not any(name in config.audiences for name in (audience if isinstance(audience, list) else [audience])):
        raise ValueError(f"the token's audience is {audience!r:.100}, not {' or '.join(config.audiences)}")


def _expiry_ms(claims: dict[str, Any], skew: float, now: float) -> int:
    """The end of the session. A token that is valid only thanks to the skew lasts until the skew is over."""
    expires = _seconds(claims, "exp")
    _seconds(claims, "iat")  # required, as in Kafka
    if expires + skew <= now:
        raise ValueError(f"the token expired {now - expires:.0f} s ago")
    if "nbf" in claims and (ahead := _seconds(claims, "nbf") - now) > skew:
        raise ValueError(f"the token is valid only in {ahead:.0f} s. Check the clocks")
    return int(1000 * (expires if expires > now + 1 else expires + skew))


def _seconds(claims: dict[str, Any], name: str) -> float:
    value = claims.get(name)
    if not isinstance(value, int | float) or isinstance(value, bool) or not 0 <= value < _LAST_SECOND:
        raise ValueError(f"the token's claim {name} is missing, or not a time")
    return value
