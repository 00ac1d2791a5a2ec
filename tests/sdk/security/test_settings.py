"""Keywords, other clients' dictionaries, properties files and JAAS lines."""

import inspect
import re
import ssl
from contextlib import AsyncExitStack
from pathlib import Path

import aiokafka
import pytest
from aiokafka.coordinator.assignors.range import RangePartitionAssignor

import kraft
from kafkawire.compression import Compression
from kraft.launch.local_cluster import plan_cluster
from kraft.sdk.settings import ClientSettings, cluster_options, dialects, parse_settings, with_overrides
from kraft.sdk.settings.jaas import parse_jaas
from kraft.sdk.settings.options import producer_options
from tests.own_nodes import OwnNodes

ADDRESS = "127.0.0.1:9092"
LOGIN = {"sasl_username": "alice", "sasl_password": "hush"}
EXPECTED = {
    "bootstrap_servers": "a:1,b:9092",
    "linger_ms": 20,
    "compression_type": "zstd",
    "auto_offset_reset": "earliest",
    "enable_auto_commit": False,
    "security_protocol": "SASL_SSL",
    "sasl_mechanism": "SCRAM-SHA-256",
    **LOGIN,
}
CONFLUENT = {
    "bootstrap.servers": "SASL_SSL://a:1, b,",
    "queue.buffering.max.ms": "20",
    "compression.codec": "zstd",
    "default.topic.config": {"auto.offset.reset": "smallest"},
    "enable.auto.commit": "false",
    "security.protocol": "sasl_ssl",
    "sasl.mechanisms": "SCRAM-SHA-256",
    "sasl.username": "alice",
    "sasl.password": "hush",
    "acks": "all",
    "group.instance.id": "",
    "delivery.report.only.error": True,
    "enable.auto.offset.store": True,
    "enable.partition.eof": False,
    "partition.assignment.strategy": "range,roundrobin",
    "partitioner": "murmur2_random",
}
AIOKAFKA = {
    **{name: value for name, value in EXPECTED.items() if name not in LOGIN},
    "bootstrap_servers": ["a:1", "b"],
    "sasl_plain_username": "alice",
    "sasl_plain_password": "hush",
    "value_serializer": None,
}


@pytest.mark.parametrize("given", [EXPECTED, CONFLUENT, AIOKAFKA])
def test_each_dialect_gives_the_same_settings(given) -> None:
    assert parse_settings(given, {}) == parse_settings(None, given) == EXPECTED


@pytest.mark.parametrize("client", [aiokafka.AIOKafkaProducer, aiokafka.AIOKafkaConsumer])
def test_every_argument_of_aiokafka_is_understood(client) -> None:
    arguments = inspect.signature(client).parameters
    defaults = {
        name: each.default for name, each in arguments.items() if name not in {"topics", "partitioner"}
    }
    assert cluster_options(parse_settings(defaults, {})).security == (None, None)


def test_keywords_override_the_dictionary_and_reach_the_engine_in_its_units() -> None:
    given = {**CONFLUENT, "queue.buffering.max.kbytes": 4096}
    options = producer_options(parse_settings(given, {"linger_ms": 250}))
    assert (options.linger, options.buffer_size, options.compression) == (0.25, 4 << 20, Compression.ZSTD)


def test_a_properties_file_has_the_syntax_of_java(tmp_path: Path) -> None:
    file = tmp_path / "client.properties"
    file.write_text(
        "#\nbootstrap.servers : a:1,\\\n  b:2\nclient.id=\\u00e4\nssl.endpoint.identification.algorithm="
    )
    assert parse_settings(file, {}) == {
        "bootstrap_servers": "a:1,b:2",
        "client_id": "ä",
        "ssl_check_hostname": False,
    }
    for content, message in (("\nclient.id=\\u0", r"client\.properties:2"), ("#" * (5 << 20), "4 MiB")):
        file.write_text(content)
        with pytest.raises(kraft.SettingsError, match=message):
            kraft.connect(file)


def test_a_reader_overrides_only_settings_for_reading() -> None:
    settings = parse_settings(ADDRESS, {"max_poll_records": 1})
    assert with_overrides(settings, {"max_poll_records": 2})["max_poll_records"] == 2
    with pytest.raises(kraft.SettingsError, match="whole client"):
        with_overrides(settings, {"linger_ms": 2})


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({"lingre_ms": 1}, "Did you mean linger_ms?"),
        ({"sasl.pasword": "hush"}, "Did you mean sasl.password?"),
        ({"colour": 1}, "See docs/sdk/settings.md"),
        ({"linger.ms": "hush"}, "linger.ms has an invalid value"),
        ({"linger_ms": float("nan")}, "invalid value"),
        ({"batch_size": True}, "invalid value"),
        ({"batch_size": 2**31}, "<= 2147483647"),
        ({"compression_type": "zip"}, "one of none, gzip"),
        ({"linger.ms": 1, "queue.buffering.max.ms": 2}, "two values"),
        ({"value_serializer": str.encode}, "topic(name"),
        ({"partitioner": "consistent_random"}, "murmur2"),
        ({"enable.ssl.certificate.verification": False}, "ssl_context"),
        ({"enable.auto.offset.store": False}, "enable_auto_commit=False"),
        ({"enable.partition.eof": "true"}, "until_end=True"),
        ({"consumer_timeout_ms": 1000}, "until_end=True"),
        ({"exclude.internal.topics": False}, "by name"),
        ({"group.remote.assignor": "range"}, "partitions="),
        ({"partition.assignment.strategy": "range"}, "partitions="),
        ({"partition_assignment_strategy": [RangePartitionAssignor]}, "partitions="),
        ({"partition.assignment.strategy": "com.example.ZoneAssignor"}, "partitions="),
        ({"bootstrap_servers": ""}, "is missing"),
        ({"bootstrap_servers": "a:b"}, "is not host:port"),
        ({"bootstrap_servers": "SSL://a:1"}, "security_protocol='SSL'"),
        ({"sasl_mechanism": "NTLM"}, "one of PLAIN"),
        ({"sasl_password": "hush"}, "needs credentials"),
        ({"sasl_mechanism": "OAUTHBEARER", **LOGIN}, "needs tokens"),
        ({"sasl_oauth_token_provider": "hush"}, "a function"),
        ({"sasl_oauth_token_provider": str, "sasl_extensions": {"auth": "hush"}}, "extension"),
        ({"sasl.jaas.config": 'PlainLoginModule required password="hush;'}, "malformed"),
        ({"sasl.jaas.config": "PlainLoginModule required; PlainLoginModule required;"}, "malformed"),
        ({"sasl.jaas.config": "a.LdapLoginModule required;"}, "LdapLoginModule is not supported"),
        ({"sasl.jaas.config": "ScramLoginModule required username=a password=hush;"}, "SCRAM-SHA-512"),
        ({"ssl_context": "hush"}, "SSLContext"),
        (
            {"ssl_context": ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), "ssl_cafile": "a"},
            "together with ssl_context",
        ),
        ({"ssl_cafile": "missing.pem"}, "cannot read missing.pem"),
        ({"ssl_keyfile": "-----BEGIN PRIVATE KEY-----\nhush"}, "instead of a path"),
        ({"ssl_keyfile": "-----BEGIN PRIVATE KEY----- hush"}, "instead of a path"),
        ({"bootstrap_servers": "SASL_SSL://me:hush@a:1"}, "sasl_password"),
        ({"bootstrap_servers": "me:hush@a:1"}, "sasl_password"),
        ({"ssl.ca.pem": "hush"}, "no valid certificate"),
    ],
)
def test_a_mistake_is_explained_without_showing_a_secret(given, message: str) -> None:
    with pytest.raises(kraft.SettingsError, match=re.escape(message)) as raised:
        kraft.connect({"bootstrap_servers": ADDRESS, **given})
    assert "hush" not in str(raised.value)


@pytest.mark.parametrize(
    ("given", "encrypted", "mechanism"),
    [
        ({"sasl_mechanism": "PLAIN", "ssl_check_hostname": True}, False, None),
        ({"ssl_context": ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)}, True, None),
        (LOGIN, True, "PLAIN"),
        ({"oauth_cb": str}, True, "OAUTHBEARER"),
        ({**LOGIN, "security_protocol": "SASL_PLAINTEXT"}, False, "PLAIN"),
        ({**LOGIN, "security_protocol": "PLAINTEXT"}, False, None),
    ],
)
def test_credentials_imply_tls_unless_the_protocol_is_given(given, encrypted, mechanism) -> None:
    options = cluster_options(parse_settings(ADDRESS, given))
    tls, sasl = options.security
    assert (tls is not None, sasl and sasl.name) == (encrypted, mechanism)
    assert "hush" not in repr(options)


@pytest.mark.parametrize(
    ("options", "password"),
    [
        ('password="a b;=//c/*d*/";', "a b;=//c/*d*/"),
        ("password = 'a\"b' ;", 'a"b'),
        (r'password="a\"\\\t\101";', 'a"\\\tA'),
        ("/* old */ password=bare // comment\n;", "bare"),
        ("password=a://b==", "a://b=="),
        ('\\ password="folded";', "folded"),
    ],
)
def test_a_jaas_line_has_the_quoting_of_java(options: str, password: str) -> None:
    entry = parse_jaas(f'a.PlainLoginModule REQUIRED\n extension_pool="p" {options}')
    assert (entry.options["password"], entry.extensions) == (password, {"pool": "p"})


def test_the_page_lists_every_setting() -> None:
    folder = Path(__file__).parents[3] / "docs/sdk"
    page = "".join((folder / name).read_text() for name in ("settings.md", "foreign-settings.md"))
    names = {*ClientSettings.__annotations__, *dialects.SYNONYMS, *dialects.WITHOUT_EFFECT}
    assert {name for name in names if f"`{name}`" not in page} == set()
    assert not dialects.WITHOUT_EFFECT & ClientSettings.__annotations__.keys()


async def test_implicit_creation_of_topics_can_be_turned_off(tmp_path: Path, caplog) -> None:
    plan = plan_cluster(1, 1, tmp_path)
    async with AsyncExitStack() as stack:
        await OwnNodes(plan, stack, tmp_path, {"auto.create.topics.enable": "true"}).start(plan.nodes)
        async with kraft.connect(plan.bootstrap, allow_auto_create_topics=False, max_block_ms=0) as k:
            with pytest.raises(kraft.UnknownTopicError):
                await k.topic("unwanted").send(b"a")
        async with kraft.connect(plan.bootstrap) as k:
            await k.topic("wanted").send(b"a")
            assert await k.topics() == ["wanted"]
        async with kraft.connect(plan.bootstrap) as k:
            await k.topic("wanted").send(b"b")
    (warning,) = [each.getMessage() for each in caplog.records if each.name == "kraft.client.topics"]
    assert warning.startswith("topic 'wanted' was unknown")
