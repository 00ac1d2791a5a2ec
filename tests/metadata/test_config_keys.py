"""The table of configuration keys: parsing, limits, layers, documentation."""

from pathlib import Path

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from kafkawire.errors import ErrorCode, KafkaError
from metadata.configs.docs import render
from metadata.configs.foreign_keys import find_broker_key
from metadata.configs.keys import (
    BROKER_KEYS,
    GROUP_KEYS,
    NODE_KEY_GROUPS,
    TOPIC_KEY_GROUPS,
    TOPIC_KEYS,
    ConfigKey,
    ConfigLayers,
    ConfigSource,
    ConfigType,
    ConfigValue,
    KeyScope,
    UpdateMode,
    broker_key,
    format_value,
    group_key,
    parse_value,
    resolve,
    resolve_broker,
    resolve_topic,
    topic_config,
    topic_key,
    validate_topic_config,
    validate_topic_configs,
    value_of,
)
from metadata.configs.types import invalid_value
from metadata.controller.decision import ControllerConfig

ALL_KEYS = [*TOPIC_KEYS.values(), *BROKER_KEYS.values()]


@pytest.mark.parametrize("key", ALL_KEYS, ids=lambda key: key.name)
def test_a_default_is_a_valid_value_and_survives_its_text(key):
    text = format_value(key.default)
    if text is not None:
        assert parse_value(key, text) == key.default
    assert key.doc.endswith((".", "…"))


def test_no_key_stands_twice():
    assert len(TOPIC_KEYS) == sum(len(keys) for _, keys in TOPIC_KEY_GROUPS)
    assert len(BROKER_KEYS) == sum(len(keys) for _, keys in NODE_KEY_GROUPS)


def test_scopes_and_updates_fit():
    assert all(
        key.scope is KeyScope.TOPIC and key.update is UpdateMode.PER_TOPIC for key in TOPIC_KEYS.values()
    )
    assert not any(
        KeyScope.TOPIC in key.scope or key.update is UpdateMode.PER_TOPIC for key in BROKER_KEYS.values()
    )
    assert sorted(key.name for key in ALL_KEYS if key.sensitive) == [
        "cluster.secret",
        "cluster.secret.previous",
        "delegation.token.secret.key",
        "join.secret",
        "object.storage.access.secret",
        "object.storage.options",
        "object.storage.secrets.key",
        "sasl.jaas.config",
        "schema.registry.jaas.config",
        "secure.admin.password",
        "ssl.key.password",
        "ssl.keystore.certificate.chain",
        "ssl.keystore.key",
        "ssl.keystore.password",
        "ssl.truststore.certificates",
        "ssl.truststore.password",
    ]


def test_every_synonym_is_a_key_with_the_same_default():
    for key in TOPIC_KEYS.values():
        values = [
            BROKER_KEYS[name].default * factor if factor > 1 else BROKER_KEYS[name].default  # type: ignore[operator]
            for name, factor in key.synonyms
            if BROKER_KEYS[name].default is not None
        ]
        assert set(values) <= {key.default}
        assert values or not key.synonyms


@pytest.mark.parametrize(
    ("name", "default"),
    [
        ("segment.bytes", 1_073_741_824),
        ("retention.ms", 604_800_000),
        ("retention.bytes", -1),
        ("min.insync.replicas", 1),
        ("max.message.bytes", 1_048_588),
        ("cleanup.policy", ("delete",)),
        ("unclean.leader.election.enable", False),
        ("message.timestamp.type", "CreateTime"),
        ("flush.messages", 2**63 - 1),
    ],
)
def test_defaults_of_topics_are_kafkas(name, default):
    assert TOPIC_KEYS[name].default == default


@pytest.mark.parametrize(
    ("name", "text", "value"),
    [
        ("preallocate", "TRUE", True),
        ("preallocate", " false ", False),
        ("retention.ms", "-1", -1),
        ("retention.ms", "+5", 5),
        ("min.cleanable.dirty.ratio", "0.25", 0.25),
        ("min.cleanable.dirty.ratio", "1e-1", 0.1),
        ("cleanup.policy", "compact, delete", ("compact", "delete")),
        ("min.cleanable.dirty.ratio", "1.", 1.0),
        ("min.cleanable.dirty.ratio", "0.5f", 0.5),
        ("min.cleanable.dirty.ratio", ".5D", 0.5),
        ("min.cleanable.dirty.ratio", "1e-0001", 0.1),
        ("min.cleanable.dirty.ratio", "0x.8P0f", 0.5),
        ("retention.ms", "٣", 3),
        ("retention.ms", "0" * 5000 + "7", 7),
        ("retention.ms", "\x01 7\x00", 7),
        ("cleanup.policy", "delete,compact,delete", ("delete", "compact")),
        ("leader.replication.throttled.replicas", "0:1,", ("0:1", "")),
        ("internal.segment.bytes", "1024", 1024),
        ("cleanup.policy", "", ()),
        ("leader.replication.throttled.replicas", "", ()),
        ("leader.replication.throttled.replicas", "*", ("*",)),
        ("leader.replication.throttled.replicas", "0:1,1:2", ("0:1", "1:2")),
        ("compression.type", "zstd", "zstd"),
        ("segment.bytes", "1048576", 1_048_576),
        ("segment.bytes", "2147483647", 2_147_483_647),
    ],
)
def test_values_are_parsed(name, text, value):
    parsed = validate_topic_config(name, text)
    assert parsed == value
    assert type(parsed) is type(value)


@pytest.mark.parametrize(
    ("name", "text", "problem"),
    [
        ("preallocate", "yes", "true or false"),
        ("retention.ms", "", "Not a number of type LONG"),
        ("retention.ms", "1.5", "Not a number of type LONG"),
        ("retention.ms", "0x10", "Not a number of type LONG"),
        ("retention.ms", "1_000", "Not a number of type LONG"),
        ("retention.ms", "1L", "Not a number of type LONG"),
        ("retention.ms", "9" * 5000, "Not a number of type LONG"),
        ("retention.ms", str(2**63), "Not a number of type LONG"),
        ("retention.ms", "-2", "at least -1"),
        ("segment.bytes", str(2**31), "Not a number of type INT"),
        ("segment.bytes", "1048575", "at least 1048576"),
        ("min.cleanable.dirty.ratio", "nan", "Not a number of type DOUBLE"),
        ("min.cleanable.dirty.ratio", "inf", "Not a number of type DOUBLE"),
        ("min.cleanable.dirty.ratio", "1.01", "no more than 1"),
        ("cleanup.policy", "shred", "compact, delete"),
        ("cleanup.policy", "delete,", "compact, delete"),
        ("min.cleanable.dirty.ratio", "NaN", "Not a number of type DOUBLE"),
        ("min.cleanable.dirty.ratio", "0x1", "Not a number of type DOUBLE"),
        ("min.cleanable.dirty.ratio", ".", "Not a number of type DOUBLE"),
        ("min.cleanable.dirty.ratio", "Infinity", "no more than 1"),
        ("min.cleanable.dirty.ratio", "0x1p99999", "no more than 1"),
        ("compression.type", "rar", "zstd"),
        ("leader.replication.throttled.replicas", "1", "partitionId"),
        ("leader.replication.throttled.replicas", "1:2,*", "partitionId"),
        ("no.such.key", "1", "Unknown topic config name: no.such.key"),
    ],
)
def test_bad_values_are_refused_by_name(name, text, problem):
    with pytest.raises(KafkaError) as caught:
        validate_topic_config(name, text)
    assert caught.value.code is ErrorCode.INVALID_CONFIG
    assert name in caught.value.message
    assert problem in caught.value.message


A_LIST = next(key for key in ALL_KEYS if key.name == "leader.replication.throttled.replicas")


def parsed_or_error(key: ConfigKey, text: str) -> ConfigValue | KafkaError:
    try:
        return parse_value(key, text)
    except KafkaError as error:
        return error


@given(st.sampled_from(ALL_KEYS), st.text(max_size=30) | st.from_regex(r"-?[0-9]{1,9}", fullmatch=True))
@example(A_LIST, ",")
@example(A_LIST, "\x00\x85")
@example(A_LIST, "1:1,\x00,1:1")
def test_any_text_is_a_value_or_an_error(key, text):
    result = parsed_or_error(key, text)
    if isinstance(result, KafkaError):
        assert result.code is ErrorCode.INVALID_CONFIG
        assert key.name in result.message
    else:
        assert parse_value(key, format_value(result) or "") == result


def test_a_secret_does_not_stand_in_an_error():
    key = BROKER_KEYS["cluster.secret"]
    assert key.type is ConfigType.PASSWORD
    assert "hunter2" not in invalid_value(key, "hunter2", "too short").message


def test_keys_are_found_by_name_or_refused():
    assert topic_key("flush.ms").name == "flush.ms"
    assert broker_key("node.id").read_only
    with pytest.raises(KafkaError, match="Unknown broker config name: x"):
        broker_key("x")


def test_the_strongest_layer_wins_and_all_are_listed():
    layers = ConfigLayers(
        topic={"retention.ms": "1"},
        broker={"log.retention.ms": "2"},
        cluster={"log.retention.ms": "3"},
        static={"log.retention.ms": "4", "log.retention.hours": "5"},
    )
    resolved = resolve(TOPIC_KEYS["retention.ms"], layers)
    assert (resolved.name, resolved.value, resolved.text) == ("retention.ms", 1, "1")
    assert resolved.source is ConfigSource.DYNAMIC_TOPIC_CONFIG
    assert [(each.name, each.text, int(each.source)) for each in resolved.synonyms] == [
        ("retention.ms", "1", 1),
        ("log.retention.ms", "2", 2),
        ("log.retention.ms", "3", 3),
        ("log.retention.ms", "4", 4),
        ("log.retention.hours", "5", 4),
        ("log.retention.hours", "168", 5),
    ]


@pytest.mark.parametrize(
    ("layers", "value", "source"),
    [
        (ConfigLayers(broker={"log.retention.ms": "2"}, cluster={"log.retention.ms": "3"}), 2, 2),
        (ConfigLayers(cluster={"log.retention.ms": "3"}, static={"log.retention.ms": "4"}), 3, 3),
        (ConfigLayers(static={"log.retention.minutes": "2", "log.retention.hours": "1"}), 120_000, 4),
        (ConfigLayers(static={"log.retention.hours": "1"}), 3_600_000, 4),
        (ConfigLayers(static={"log.retention.hours": "-1"}), -1, 4),
        (ConfigLayers(), 604_800_000, 5),
    ],
)
def test_the_layers_of_retention(layers, value, source):
    resolved = resolve(TOPIC_KEYS["retention.ms"], layers)
    assert (resolved.value, resolved.source) == (value, source)
    assert value_of(TOPIC_KEYS["retention.ms"], layers) == value


def test_a_key_of_topic_and_broker_alike():
    layers = ConfigLayers(topic={"min.insync.replicas": "3"}, static={"min.insync.replicas": "2"})
    assert resolve(TOPIC_KEYS["min.insync.replicas"], layers).value == 3
    assert resolve(BROKER_KEYS["min.insync.replicas"], layers).value == 2


@pytest.mark.parametrize(
    "text",
    ["0.0", "0.001", "1.0E-4", "0.5", "9999999.0", "1.0E7", "-1.25E10", "1.7976931348623157E308", "Infinity"],
)
def test_doubles_are_written_as_java_writes_them(text):
    assert format_value(float(text)) == text


@pytest.mark.parametrize("name", ["unstable.api.versions.enable", "unstable.feature.versions.enable"])
def test_unreleased_versions_may_be_asked_for(name):
    assert parse_value(broker_key(name), "true") is True
    assert not broker_key(name).obeyed


def test_every_key_of_kafka_is_known():
    """The file lists the keys of Kafka 4.4.0, from the `ConfigDef`s in its jars."""
    for line in Path(__file__).with_name("kafka_keys.txt").read_text(encoding="utf-8").splitlines():
        scope, name, kind = line.split()
        if scope == "group" and name not in GROUP_KEYS:
            with pytest.raises(KafkaError, match="not supported"):
                group_key(name)
        else:
            assert {"broker": broker_key, "topic": topic_key, "group": group_key}[scope](
                name
            ).type.name == kind


def test_everything_is_resolved():
    assert set(resolve_topic(ConfigLayers())) == set(TOPIC_KEYS)
    assert set(resolve_broker(ConfigLayers())) == set(BROKER_KEYS)
    assert topic_config({}) == {name: key.default for name, key in TOPIC_KEYS.items()}
    assert topic_config({"flush.ms": "9"})["flush.ms"] == 9
    assert topic_config({}, cluster={"log.flush.interval.ms": "8"})["flush.ms"] == 8


def test_overrides_are_checked_together():
    validate_topic_configs({"min.compaction.lag.ms": "9", "max.compaction.lag.ms": "9"})
    with pytest.raises(KafkaError, match=r"max\.compaction\.lag\.ms"):
        validate_topic_configs({"min.compaction.lag.ms": "10", "max.compaction.lag.ms": "9"})


def test_a_controller_reads_its_settings_by_kafkas_keys():
    assert ControllerConfig.from_settings("c", {}) == ControllerConfig("c")
    static = {
        "broker.session.timeout.ms": "9000",
        "broker.disconnect.grace.ms": "50",
        "num.partitions": "6",
        "default.replication.factor": "3",
        "delete.topic.enable": "false",
        "auto.leader.rebalance.enable": "false",
    }
    config = ControllerConfig.from_settings("c", static)
    assert (config.session_timeout, config.disconnect_grace) == (9.0, 0.05)
    assert (config.num_partitions, config.default_replication_factor) == (6, 3)
    assert not config.delete_topic_enable
    assert config.leader_balance_interval is None
    with pytest.raises(KafkaError, match=r"num\.partitions"):
        ControllerConfig.from_settings("c", {"num.partitions": "none"})


def test_the_page_is_the_table():
    page = Path(__file__).parents[2] / "docs" / "configuration.md"
    assert page.read_text(encoding="utf-8") == render(), "make generate"


def test_a_long_number_is_refused_without_backtracking():
    """A pattern that backtracks needs hours for this value."""
    with pytest.raises(KafkaError, match="Not a number"):
        validate_topic_configs({"min.cleanable.dirty.ratio": "1" * 1_000_000 + "x"})


@pytest.mark.parametrize("listener", ["ssl", "sasl_ssl", "outside.ssl", "outside.plain"])
def test_each_security_key_keeps_its_type_behind_a_listeners_prefix(listener: str) -> None:
    for name, key in BROKER_KEYS.items():
        if name.startswith(("ssl.", "sasl.")):
            found = find_broker_key(f"listener.name.{listener}.{name}")
            assert found is not None
            assert (found.type, found.doc) == (key.type, key.doc), name
