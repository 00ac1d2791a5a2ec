"""Fuzzes our parsers of stores, JAAS, SASL messages and mapping rules, guided by coverage.

    pip install atheris && python -m tests.security.fuzzing -max_total_time=120

The first byte of an input picks the parser. Any exception but the parser's own refusal ends the run.
"""

import contextlib
import sys
import tempfile
from pathlib import Path

import atheris

with atheris.instrument_imports(include=["kraft.client.security", "kraft.sdk.settings", "kraft.server"]):
    from kraft.client.errors import SettingsError
    from kraft.client.security.jaas import parse_modules, parse_sections
    from kraft.client.security.jks import parse_jks
    from kraft.client.security.stores import key_store_as_pem, pem_blocks, trust_store_as_pem
    from kraft.sdk.settings.jaas import parse_jaas
    from kraft.server.security.kerberos.local_names import LocalNames
    from kraft.server.security.sasl.oauthbearer import OAuthBearer
    from kraft.server.security.sasl.plain import Plain
    from kraft.server.security.sasl.steps import LoginRefused
    from kraft.server.security.tls.mapping_rules import MappingRules

from tests.security.sasl.test_mechanisms import BEARER, FINAL, FIRST, scram
from tests.security.sasl.test_settings import FILE
from tests.security.tls.support import JAVA, KEY_PASSWORD

MODULE = b'org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b";'


def text(data):
    return data.decode(errors="replace")


def scram_final(data):
    server = scram()
    server.respond(FIRST)
    assert isinstance(server.respond(data), LoginRefused) or data[:-2] == FINAL[:-2]


def plain(data):
    assert isinstance(Plain({}).respond(data), LoginRefused)


PARSERS = [  # the parser, its refusals, and a valid input
    (lambda data: parse_jks(data, None), ValueError, (JAVA / "node.jks").read_bytes()),
    (
        lambda data: key_store_as_pem(data, "s", None, KEY_PASSWORD),
        SettingsError,
        (JAVA / "node.jks").read_bytes(),
    ),
    (lambda data: trust_store_as_pem(data, "s", None), SettingsError, (JAVA / "trust.jks").read_bytes()),
    (
        lambda data: pem_blocks(text(data)),
        (),
        b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----",
    ),
    (lambda data: parse_jaas(text(data)), SettingsError, MODULE),
    (lambda data: parse_modules(text(data)), ValueError, MODULE),
    (lambda data: parse_sections(text(data)), ValueError, FILE.encode()),
    (lambda data: scram().respond(data), (), FIRST),
    (scram_final, (), FINAL),
    (plain, (), b"\0ann\0secret"),
    (lambda data: OAuthBearer().respond(data), (), BEARER),
    (
        lambda data: MappingRules(text(data)).user_of("CN=ann,O=shop"),
        ValueError,
        b"RULE:CN=(.*?),.*/$1/L,DEFAULT",
    ),
    (
        lambda data: LocalNames(text(data).split(","), "SHOP").user_of("ann/host@SHOP"),
        ValueError,
        b"RULE:[2:$1@$0](.*@SHOP)s/@.*//g/L,DEFAULT",
    ),
]


def parse(data):
    if data:
        parser, refusals, _ = PARSERS[data[0] % len(PARSERS)]
        with contextlib.suppress(refusals):
            parser(data[1:])


if __name__ == "__main__":
    corpus = Path(tempfile.mkdtemp(prefix="kraft-corpus-"))
    for number, (_, _, valid) in enumerate(PARSERS):
        (corpus / str(number)).write_bytes(bytes([number]) + valid)
    atheris.Setup([*sys.argv, "-timeout=10", f"-artifact_prefix={corpus}/", str(corpus)], parse)
    atheris.Fuzz()
