"""Kafka's unsigned tokens for tests."""

import json
from base64 import urlsafe_b64encode
from pathlib import Path

import pytest

from kraft.server.config import ConfigError
from kraft.server.config.sasl_model import UNSIGNED_VALIDATOR, UnsignedTokens
from kraft.server.security.sasl.steps import LoginIdentity
from kraft.server.security.sasl.unsigned_tokens import verify_unsigned
from tests.security.sasl.logins import node_config

NOW = 1000
VALID = {"sub": "ann", "exp": NOW + 1.5, "iat": NOW, "scope": ["read", "write"]}


def unsigned(claims: object, algorithm: str = "none") -> str:
    parts = ({"alg": algorithm}, claims)
    return "".join(urlsafe_b64encode(json.dumps(each).encode()).decode().rstrip("=") + "." for each in parts)


def verdict(token: str):
    return verify_unsigned(token, UnsignedTokens(required_scope=("read",)), NOW * 1000)


def test_a_token_names_its_user_until_it_expires():
    assert verdict(unsigned(VALID)) == LoginIdentity("User:ann", NOW * 1000 + 1500)


@pytest.mark.parametrize(
    ("token", "reason"),
    [
        (unsigned(VALID | {"exp": NOW}), "expired"),
        (unsigned(VALID | {"exp": "never"}), "not a time"),
        (unsigned(VALID | {"iat": NOW + 1}), "in the future"),
        (unsigned(VALID | {"sub": 7}), "names no user"),
        (unsigned(VALID | {"scope": "write"}), "lacks the scope read"),
        (unsigned(VALID, "RS256"), "algorithm"),
        (unsigned(VALID) + "c2ln", "not an unsigned JWT"),
        (unsigned([]), "malformed"),
    ],
)
def test_a_refused_token(token, reason):
    assert reason in verdict(token).reason


def config_at(host: str):
    entry = 'OAuthBearerLoginModule required unsecuredValidatorPrincipalClaimName="name";'
    given = {
        "listeners": f"LOGIN://{host}:1",
        "advertised.listeners": "LOGIN://localhost:1",
        "sasl.enabled.mechanisms": "OAUTHBEARER,SCRAM-SHA-512",
        "listener.name.login.oauthbearer.sasl.server.callback.handler.class": UNSIGNED_VALIDATOR,
        "listener.name.login.oauthbearer.sasl.jaas.config": entry,
    }
    return node_config(Path("data"), given)


def test_only_a_listener_on_loopback_takes_them_and_lends_them_to_no_port():
    listener = config_at("localhost").sasl.listeners["LOGIN"]
    assert (listener.unsigned, listener.oauth) == (UnsignedTokens("name"), None)
    assert list(listener.for_other_port().mechanisms) == ["SCRAM-SHA-512"]
    with pytest.raises(ConfigError, match="anybody can forge unsigned tokens"):
        config_at("")
