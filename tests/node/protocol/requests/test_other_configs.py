"""Log levels, client metrics, keys of plugins, and keys that only Kafka obeys."""

from typing import Any

import pytest

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode

TOPIC = 2
BROKER = 4
LOGGER = 8
METRICS = 16


def alter(wire: Any, kind: int, name: str, values: dict[str, str | None]) -> Any:
    """Set the keys; None deletes a key."""
    configs = [
        {"name": key, "config_operation": int(text is None), "value": text} for key, text in values.items()
    ]
    resource = {"resource_type": kind, "resource_name": name, "configs": configs}
    return wire.alter_configs(
        ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, resources=[resource], validate_only=False
    ).responses[0]


def describe(wire: Any, kind: int, name: str) -> dict[str, tuple[str | None, int, bool]]:
    resource = {"resource_type": kind, "resource_name": name, "configuration_keys": None}
    (result,) = wire.call(ApiKey.DESCRIBE_CONFIGS, 4, resources=[resource]).results
    return {each.name: (each.value, each.config_source, each.is_sensitive) for each in result.configs}


def test_log_levels_are_shown_and_changed(wire: Any) -> None:
    assert describe(wire, LOGGER, "1")["root"] == ("INFO", 6, False)
    for given, shown in (("WARN", "WARN"), (None, "INFO")):
        assert not alter(wire, LOGGER, "1", {"kraft.node": given}).error_code
        assert describe(wire, LOGGER, "1")["kraft.node"] == (shown, 6, False)


def test_a_metrics_subscription_is_stored(wire: Any) -> None:
    for given, shown in (("1000", ("1000", 7, False)), (None, ("300000", 5, False))):
        assert not alter(wire, METRICS, "all", {"interval.ms": given}).error_code
        assert describe(wire, METRICS, "all")["interval.ms"] == shown


@pytest.mark.parametrize(
    ("key", "shown"),
    [
        ("acme.plugin.level", (None, 2, True)),
        ("remote.log.manager.copier.thread.pool.size", ("9999", 2, False)),
        ("listener.name.plaintext.max.connections", ("9999", 2, False)),
    ],
)
def test_other_broker_keys_are_kept_and_shown(wire: Any, key: str, shown: tuple) -> None:
    assert not alter(wire, BROKER, "1", {key: "9999"}).error_code
    assert describe(wire, BROKER, "1").get(key) == shown
    assert not alter(wire, BROKER, "1", {key: None}).error_code
    assert key not in describe(wire, BROKER, "1")


@pytest.mark.parametrize(
    ("kind", "name", "values", "code"),
    [
        (LOGGER, "2", {"root": "INFO"}, ErrorCode.INVALID_REQUEST),
        (LOGGER, "1", {"root": None}, ErrorCode.INVALID_REQUEST),
        (LOGGER, "1", {"root": "LOUD"}, ErrorCode.INVALID_CONFIG),
        (LOGGER, "1", {"nobody": "INFO"}, ErrorCode.INVALID_CONFIG),
        (METRICS, "", {"metrics": "*"}, ErrorCode.INVALID_REQUEST),
        (METRICS, "m", {"match": "colour=red"}, ErrorCode.INVALID_CONFIG),
        (BROKER, "1", {"listener.name.plaintext.ssl.client.auth": "always"}, ErrorCode.INVALID_REQUEST),
        (BROKER, "1", {"quota.window.num": "3"}, ErrorCode.INVALID_REQUEST),
        (BROKER, "1", {f"acme.{number}": "" for number in range(501)}, ErrorCode.INVALID_CONFIG),
    ],
)
def test_wrong_changes_are_refused(wire: Any, kind: int, name: str, values: dict, code: ErrorCode) -> None:
    assert alter(wire, kind, name, values).error_code == code


def test_a_topic_takes_kafkas_other_keys_and_reports_all_mistakes(wire: Any, topic: str) -> None:
    harmless = {
        "remote.storage.enable": "false",
        "local.retention.ms": "1000",
        "errors.deadletterqueue.group.enable": "false",
        "compression.zstd.level": "9",
    }
    assert not alter(wire, TOPIC, topic, harmless).error_code
    message = alter(wire, TOPIC, topic, {"retension.ms": "1", "compression.gzip.level": "0"}).error_message
    assert "Did you mean retention.ms?" in message
    assert "between 1 and 9" in message
