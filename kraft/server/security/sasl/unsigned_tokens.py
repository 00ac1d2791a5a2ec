"""Reads the unsigned JSON Web Tokens of Kafka's default OAUTHBEARER validator (KIP-255).

Anybody can make such a token for any user, so they serve only tests. A node takes them only on a listener
that is bound to loopback, and lends that login to no other port.
"""

import re
from base64 import urlsafe_b64decode
from typing import Any, Final

import msgspec

from kraft.server.config.sasl_model import UnsignedTokens
from kraft.server.security.sasl.steps import LoginIdentity, LoginRefused

_TOKEN: Final = re.compile(r"([\w-]+=*)\.([\w-]+=*)\.?", re.ASCII)
_LAST_SECOND: Final = 2**40


def verify_unsigned(token: str, config: UnsignedTokens, now_ms: int) -> LoginIdentity | LoginRefused:
    """Check the user, the times and the scope. A reason never quotes the token."""
    user = ""
    try:
        claims = _claims_of(token)
        if isinstance(name := claims.get(config.user_claim), str):
            user = name.strip()
        if not user:
            return LoginRefused(f"the token's claim {config.user_claim} names no user")
        expires_ms = _expiry_ms(claims, config.clock_skew_ms, now_ms)
    except ValueError as error:
        return LoginRefused(str(error), user)
    scope = claims.get(config.scope_claim)
    granted = [
        str(scope_name).strip() for scope_name in (scope if isinstance(scope, list) else [scope or ""])
    ]
    if missing := [scope_name for scope_name in config.required_scope if scope_name not in granted]:
        return LoginRefused(f"the token lacks the scope {missing[0]}", user)
    return LoginIdentity(f"User:{user}", expires_ms)


def _claims_of(token: str) -> dict[str, Any]:
    if (parts := _TOKEN.fullmatch(token)) is None:
        raise ValueError("the token is not an unsigned JWT")
    try:
        header, claims = (
            msgspec.json.decode(urlsafe_b64decode(part + "=="), type=dict[str, Any])
            for part in parts.groups()
        )
    except msgspec.MsgspecError, RecursionError, ValueError:
        raise ValueError("the token is malformed") from None
    if header.get("alg") != "none":
        raise ValueError("the token's algorithm is not `none`")
    return claims


def _expiry_ms(claims: dict[str, Any], skew_ms: int, now_ms: int) -> int:
    expires_ms = _milliseconds(claims, "exp")
    if expires_ms + skew_ms <= now_ms:
        raise ValueError("the token has expired")
    if "iat" in claims:
        issued_ms = _milliseconds(claims, "iat")
        if issued_ms > now_ms + skew_ms or issued_ms >= expires_ms:
            raise ValueError("the token was issued in the future, or after its expiry")
    return expires_ms if expires_ms > now_ms else expires_ms + skew_ms


def _milliseconds(claims: dict[str, Any], name: str) -> int:
    seconds = claims.get(name)
    if not isinstance(seconds, int | float) or isinstance(seconds, bool) or not 0 <= seconds < _LAST_SECOND:
        raise ValueError(f"the token's claim {name} is missing, or not a time")
    return int(seconds * 1000)
