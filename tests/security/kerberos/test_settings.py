"""The settings of nodes and clients. These tests need neither a KDC nor the library."""

import argparse
import os
import sys
from pathlib import Path

import pytest

from cli.image.tools.frame import client_settings
from kraft.client.errors import SettingsError
from kraft.client.security import gss
from kraft.sdk.settings.jaas import parse_jaas
from kraft.sdk.settings.parsing import parse_settings
from kraft.sdk.settings.security import protocol_of, sasl_of, security_of
from kraft.server.config import ConfigError
from kraft.server.config.sasl_model import KerberosConfig
from kraft.server.config.sources import from_environment
from metadata.configs.sasl_keys import JAAS_FILE, KRB5_FILE
from tests.security.kerberos.realm import MODULE
from tests.security.sasl.logins import PLAIN_MODULE, SHA_512, node_config

DATA = Path("data")
ENABLED = "sasl.enabled.mechanisms"
JAAS = "listener.name.login.gssapi.sasl.jaas.config"
ENTRY = f'{MODULE} required useKeyTab=true storeKey=true keyTab="/k.keytab" principal="kafka/a@SHOP";'


@pytest.fixture
def with_library(monkeypatch: pytest.MonkeyPatch) -> None:
    """The settings only ask whether the library exists, and `make test` does not install it."""
    monkeypatch.setattr(gss, "has_library", lambda: True)


def test_kafkas_file_for_kerberos_needs_no_change(tmp_path: Path, with_library: None) -> None:
    (tmp_path / "jaas").write_text(f'KafkaServer {{ {PLAIN_MODULE} required user_a="b"; {ENTRY} }};')
    java = from_environment({"KAFKA_OPTS": f"-D{JAAS_FILE}={tmp_path}/jaas -D{KRB5_FILE}=/etc/shop.conf"})
    settings = {
        **{key: each.text for key, each in java.items()},
        ENABLED: None,
        "sasl.kerberos.service.name": "kafka",
        "sasl.kerberos.kinit.cmd": "/bin/kinit",
        "listener.name.login.sasl.kerberos.principal.to.local.rules": "RULE:[1:$1]/L, DEFAULT",
    }
    config = node_config(DATA, settings)
    listener = config.sasl.listeners["LOGIN"]
    assert listener.kerberos == KerberosConfig("/k.keytab", "kafka/a@SHOP", ("RULE:[1:$1]/L", "DEFAULT"))
    assert (listener.mechanisms, config.settings[KRB5_FILE]) == ({"GSSAPI": 0}, "/etc/shop.conf")
    assert "erberos" not in " ".join(config.warnings)
    other = node_config(DATA, {**settings, "sasl.kerberos.service.name": "broker"})
    assert "accepts only tickets for kafka/a@SHOP" in " ".join(other.warnings)


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({}, "has no keytab"),
        ({JAAS: f"{MODULE} required useTicketCache=true;"}, "has no keytab"),
        ({JAAS: "PlainLoginModule required;"}, "Name one login module, Krb5LoginModule"),
        ({JAAS_FILE: "/dev/null"}, "has no section KafkaServer"),
        ({JAAS: ENTRY}, "the extra `kerberos`"),
    ],
)
def test_a_lack_stops_the_node_only_if_no_other_mechanism_is_left(
    settings: dict[str, str], reason: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "gssapi", None)
    with pytest.raises(ConfigError) as caught:
        node_config(DATA, {**settings, ENABLED: "GSSAPI"})
    (line,) = caught.value.mistakes
    assert reason in line
    config = node_config(DATA, {**settings, ENABLED: f"GSSAPI,{SHA_512}"})
    assert reason in " ".join(config.warnings)
    assert list(config.sasl.listeners["LOGIN"].mechanisms) == [SHA_512]


@pytest.mark.parametrize(
    ("given", "protocol", "mechanism"),
    [
        ({"sasl.mechanism": "GSSAPI"}, "SASL_SSL", "GSSAPI"),
        ({"sasl.jaas.config": ENTRY}, "SASL_SSL", "GSSAPI"),
        ({"sasl.kerberos.keytab": "k", "sasl.kerberos.kinit.cmd": "false"}, "SASL_SSL", "GSSAPI"),
        (
            {"security.protocol": "SASL_PLAINTEXT", "sasl.kerberos.service.name": "a"},
            "SASL_PLAINTEXT",
            "GSSAPI",
        ),
        (
            {"sasl_kerberos_service_name": "a", "sasl_username": "b", "sasl_password": "c"},
            "SASL_SSL",
            "PLAIN",
        ),
        ({"sasl_kerberos_service_name": "kafka", "sasl_kerberos_domain_name": None}, "PLAINTEXT", None),
    ],
)
def test_a_client_infers_kerberos(given: dict[str, str], protocol: str, mechanism: str | None) -> None:
    settings = parse_settings(given, {"bootstrap_servers": "a"})
    assert protocol_of(settings) == protocol
    assert mechanism is None or sasl_of(settings).mechanism == mechanism


@pytest.mark.parametrize(
    ("given", "reason"),
    [
        ({}, "the extra `kerberos`"),
        ({"sasl.password": "hunter2"}, "Remove sasl_password"),
        ({"sasl.kerberos.service.name": "kafka/a@SHOP"}, "a name like kafka"),
        ({"sasl.jaas.config": 'PlainLoginModule required password="hunter2";'}, "needs Krb5LoginModule"),
        (
            {"sasl.jaas.config": f"{MODULE} required serviceName=a;", "sasl.kerberos.service.name": "b"},
            "differ",
        ),
    ],
)
def test_a_clients_mistake_gets_one_line(
    given: dict[str, str], reason: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "gssapi", None)
    settings = parse_settings({**given, "security.protocol": "SASL_PLAINTEXT"}, {"bootstrap_servers": "a"})
    with pytest.raises(SettingsError, match=reason) as caught:
        security_of({**settings, "sasl_mechanism": "GSSAPI"})
    assert "hunter2" not in str(caught.value)


def test_kafkas_scripts_in_the_image_read_kafka_opts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "jaas").write_text(f"KafkaClient {{ {ENTRY} }};")
    monkeypatch.setenv("KRB5_CONFIG", "other")
    monkeypatch.setenv("KAFKA_OPTS", f"-D{JAAS_FILE}={tmp_path}/jaas -D{KRB5_FILE}=/etc/shop.conf")
    options = argparse.Namespace(bootstrap_server="a:1", command_config=None)
    entry = client_settings(options, {"security.protocol": "SASL_SSL"})["sasl.jaas.config"]
    assert (parse_jaas(entry), os.environ["KRB5_CONFIG"]) == (parse_jaas(ENTRY), "/etc/shop.conf")
