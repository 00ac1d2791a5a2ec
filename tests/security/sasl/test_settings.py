"""The settings of logins, and the JAAS parser."""

import re
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kraft.client.security.jaas import LoginModule, parse_modules, parse_sections
from kraft.server.config import ConfigError, Secret
from kraft.server.config.sources import from_environment
from metadata.configs.sasl_keys import JAAS_FILE
from tests.example_counts import scaled
from tests.security.sasl.logins import PLAIN_MODULE, SHA_512, node_config

SEEDED = settings(max_examples=scaled(60), derandomize=True)
DATA = Path("data")
ENABLED = "sasl.enabled.mechanisms"
JAAS = "listener.name.login.plain.sasl.jaas.config"
KEYS_URL = "sasl.oauthbearer.jwks.endpoint.url"
HANDLER = "listener.name.login.oauthbearer.sasl.server.callback.handler.class"
KAFKA_OAUTH = "org.apache.kafka.common.security.oauthbearer"
OAUTH = {
    ENABLED: "OAUTHBEARER",
    KEYS_URL: "https://localhost/keys",
    "sasl.oauthbearer.expected.issuer": "me",
    "sasl.oauthbearer.expected.audience": "kafka",
}
FILE = f"""\
/* Users of the brokers. */
KafkaServer {{
    {PLAIN_MODULE} required
    username="admin" password="ädmin"
    user_admin="ädmin"  // user_gone="x"
    user_app.v2@corp = 'a;b//c\\"';
    org.apache.kafka.common.security.scram.ScramLoginModule Required;
}};
other.KafkaServer {{ {PLAIN_MODULE} required user_other="o"; }};
Client {{ org.apache.zookeeper.server.auth.DigestLoginModule required user_zk="z"; }};
"""


def test_a_listeners_keys_win_and_kafkas_other_keys_are_accepted() -> None:
    config = node_config(
        DATA,
        {
            **OAUTH,
            ENABLED: "PLAIN",
            f"listener.name.login.{ENABLED}": f"OAUTHBEARER, {SHA_512}, GSSAPI, SASL_SSL",
            "connections.max.reauth.ms": "1",
            "listener.name.login.scram-sha-512.connections.max.reauth.ms": "2",
            "listener.name.login.scram-sha-512.sasl.jaas.config": "x.ScramLoginModule required;",
            "listener.name.login.oauthbearer.sasl.oauthbearer.expected.audience": "a,b",
            "listener.name.login.oauthbearer.sasl.jaas.config": 'OAuthBearerLoginModule required a="b";',
            "listener.name.login.oauthbearer.sasl.login.callback.handler.class": "any.Class",
            HANDLER: f"{KAFKA_OAUTH}.secured.OAuthBearerValidatorCallbackHandler",
            "sasl.mechanism.inter.broker.protocol": SHA_512,
        },
    )
    listener = config.sasl.listeners["LOGIN"]
    assert listener.mechanisms == {"OAUTHBEARER": 1, SHA_512: 2}
    assert (listener.plain_users, listener.oauth.audiences) == ({}, ("a", "b"))
    assert "has no keytab for Kerberos" in " ".join(config.warnings)
    assert "SASL_SSL is not a SASL mechanism" in " ".join(config.warnings)


@pytest.mark.parametrize(
    ("given_settings", "reason"),
    [
        ({ENABLED: None}, "has no keytab for Kerberos"),
        ({ENABLED: "GSSAPI"}, "has no keytab for Kerberos"),
        ({ENABLED: ""}, "needs a mechanism"),
        ({ENABLED: "scram-sha-256"}, "is not a SASL mechanism"),
        ({JAAS: None}, "PLAIN needs users"),
        ({JAAS: 'PlainLoginModule required user_a="hunter2"'}, "expected ; after the last option"),
        ({JAAS: 'PlainLoginModule required user_a="hunter2;'}, "not closed at line 1, column 34"),
        ({JAAS: "PlainLoginModule required user_a=x hunter2;"}, "expected = after"),
        ({JAAS: 'PlainLoginModule user_a="hunter2";'}, "expected `required`"),
        ({JAAS: 'com.sun.security.auth.module.JndiLoginModule required a="hunter2";'}, "cannot be loaded"),
        ({JAAS: None, JAAS_FILE: "missing.conf"}, "cannot read missing.conf"),
        ({JAAS: None, JAAS_FILE: "/dev/null"}, "has no section KafkaServer"),
        ({**OAUTH, KEYS_URL: None}, "anybody could forge tokens"),
        ({**OAUTH, KEYS_URL: "keys.json"}, "not a URL"),
        ({**OAUTH, KEYS_URL: "https://a:hunter2@localhost/"}, "Remove the user and the password"),
        ({**OAUTH, "sasl.oauthbearer.expected.issuer": ""}, "other issuers"),
        ({**OAUTH, "sasl.oauthbearer.expected.audience": ","}, "other services"),
        ({**OAUTH, "sasl.oauthbearer.allow.unverified.issuer": "true"}, "always verified"),
        ({**OAUTH, HANDLER: f"{KAFKA_OAUTH}.internals.unsecured.Handler"}, "cannot be loaded"),
    ],
)
def test_a_mistake_gets_one_line_without_the_password(given_settings: dict[str, str], reason: str) -> None:
    with pytest.raises(ConfigError) as caught:
        node_config(DATA, given_settings)
    (line,) = caught.value.mistakes
    assert reason in line
    assert "hunter2" not in line


@pytest.mark.parametrize(
    ("given_settings", "warning"),
    [
        ({}, "PLAIN without TLS exposes passwords"),
        ({**OAUTH, KEYS_URL: "http://keys.invalid/"}, "can replace the keys"),
        ({"listener.security.protocol.map": "LOGIN:PLAINTEXT,OPEN:PLAINTEXT"}, "no listener has SASL"),
        ({JAAS: 'PlainLoginModule required username="a" password="b";'}, "PLAIN has no user"),
        ({"sasl.jaas.config": "PlainLoginModule required;"}, "ignored, as in Kafka"),
        ({"connection.failed.authentication.delay.ms": "soon"}, "the value is ignored"),
    ],
)
def test_what_only_looks_secure_is_named(given_settings: dict[str, str], warning: str) -> None:
    assert warning in " ".join(node_config(DATA, given_settings).warnings)


def test_the_configuration_shows_no_password() -> None:
    secrets = {JAAS: 'PlainLoginModule required user_a="hunter2";', "delegation.token.secret.key": "hunter2"}
    assert "hunter2" not in repr(node_config(DATA, secrets))


@pytest.mark.parametrize(("encoding", "newline"), [("utf-8", "\n"), ("utf-8-sig", "\r\n"), ("utf-16", "\r")])
def test_a_jaas_file_is_found_by_kafka_opts(tmp_path: Path, encoding: str, newline: str) -> None:
    path = tmp_path / "jaas.conf"
    path.write_text(FILE, encoding, newline=newline)
    options = f"-Xmx1g -Djava.security.auth.login.config={path} -Dother=1"
    named = from_environment({"KAFKA_OPTS": options})[JAAS_FILE].text
    protocols = {"listener.security.protocol.map": "LOGIN:SASL_PLAINTEXT,OTHER:SASL_PLAINTEXT"}
    listeners = {"listeners": "LOGIN://127.0.0.1:1,OTHER://127.0.0.1:2"}
    config = node_config(DATA, {JAAS: None, JAAS_FILE: named, **protocols, **listeners})
    assert {name: each.plain_users for name, each in config.sasl.listeners.items()} == {
        "LOGIN": {"admin": Secret("ädmin"), "app.v2@corp": Secret('a;b//c"')},
        "OTHER": {"other": Secret("o")},
    }


_WORDS = st.from_regex(r"[A-Za-z_][A-Za-z0-9_.$-]{0,8}", fullmatch=True)
_BLANKS = st.sampled_from([" ", "\t", "\r\n", " /* ; } */ ", " // x='\n"])


@SEEDED
@given(_WORDS, st.dictionaries(_WORDS, st.text(max_size=12), max_size=3), _BLANKS, st.sampled_from("\"'"))
def test_any_option_survives_quotes_and_comments(
    name: str, options: dict[str, str], blank: str, quote: str
) -> None:
    def quoted(text: str) -> str:
        return quote + re.sub(r"""[\\"'\r\n]""", lambda found: f"\\{ord(found[0]):03o}", text) + quote

    entry = blank.join(
        [name, "required", *(f"{key}{blank}={quoted(text)}" for key, text in options.items()), ";"]
    )
    assert parse_modules(entry) == [LoginModule(name, options)]
    assert parse_sections(f"S{blank}{{{entry}{blank}}};{blank}") == {"S": [LoginModule(name, options)]}


def test_a_backslash_continues_a_line_of_a_variable() -> None:
    text = 'PlainLoginModule required \\\n  username="ann" \\\r\nuser_ann="a-\\\n  b";\n'
    assert parse_modules(text) == [LoginModule("PlainLoginModule", {"username": "ann", "user_ann": "a-b"})]


def test_continued_lines_may_be_folded_into_one() -> None:
    text = r'PlainLoginModule required\ username=a\b \ user_ann="a\\ b" \ ;'
    options = {"username": r"a\b", "user_ann": r"a\ b"}
    assert parse_modules(text) == [LoginModule("PlainLoginModule", options)]


@SEEDED
@given(st.integers(0, len(FILE)), st.integers(0, 5), st.text("{};=\"'/*\\\n a", max_size=3))
def test_a_damaged_file_parses_or_gets_a_position(start: int, length: int, piece: str) -> None:
    try:
        outcome: object = parse_sections(FILE[:start] + piece + FILE[start + length :])
    except ValueError as error:
        outcome = re.fullmatch(r"[a-z`{};= ]+ at line \d+, column \d+", str(error))
    assert outcome is not None
    assert "ädmin" not in repr(outcome)
