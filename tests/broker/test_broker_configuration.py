"""Resolving topic and broker configs, including dynamic configs, and how often they are resolved."""

from typing import Any
from uuid import UUID

import pytest
from msgspec.structs import replace

from kafkawire.kernels import IS_COMPILED
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.disks.log_cleaner import CleanerSettings
from metadata.image import EMPTY_IMAGE, MetadataImage
from metadata.records import (
    CLUSTER_DEFAULT,
    BucketRecord,
    ConfigRecord,
    ConfigResourceType,
    MetadataRecord,
    TopicRecord,
)
from metadata.replay import replay

TOPIC = ConfigResourceType.TOPIC
BROKER = ConfigResourceType.BROKER


def image_with(*configs: tuple[ConfigResourceType, str, str, str]) -> MetadataImage:
    records: list[MetadataRecord] = [
        TopicRecord("t", UUID(int=7)),
        *(ConfigRecord(*each) for each in configs),
    ]
    return replay(EMPTY_IMAGE, records, 0)


@pytest.mark.parametrize(
    ("config", "field", "expected"),
    [
        ((TOPIC, "t", "file.delete.delay.ms", "5"), "file_delete_delay_ms", 5),
        ((BROKER, "1", "log.segment.delete.delay.ms", "5"), "file_delete_delay_ms", 5),
        ((BROKER, CLUSTER_DEFAULT, "producer.id.expiration.ms", "5"), "producer_id_expiration_ms", 5),
        ((BROKER, "1", "producer.id.expiration.ms", "5"), "producer_id_expiration_ms", 5),
        ((BROKER, "2", "producer.id.expiration.ms", "5"), "producer_id_expiration_ms", 86_400_000),
    ],
)
def test_dynamic_configs_take_effect(config: Any, field: str, expected: int) -> None:
    configuration = BrokerConfiguration(1, {})
    assert getattr(configuration.log_config(image_with(), "t"), field) != 5
    assert getattr(configuration.log_config(image_with(config), "t"), field) == expected


def test_cleaner_settings_are_cached_until_the_configuration_changes() -> None:
    image = image_with()
    settings = CleanerSettings.following(BrokerConfiguration(1, {}), lambda: image)
    assert settings() is settings()
    image = image_with((BROKER, CLUSTER_DEFAULT, "log.cleaner.backoff.ms", "2000"))
    assert settings().backoff == 2


def test_compiled_kernels_validate_all_records_unless_the_key_is_set() -> None:
    key = "log.validate.all.records"
    assert BrokerConfiguration(1, {}).value(key) is IS_COMPILED
    assert BrokerConfiguration(1, {}).log_config(image_with(), "t").validate_all_records is IS_COMPILED
    assert not BrokerConfiguration(1, {key: "false"}).log_config(image_with(), "t").validate_all_records
    image = image_with((BROKER, CLUSTER_DEFAULT, key, "true"))
    assert BrokerConfiguration(1, {}).log_config(image, "t").validate_all_records


def test_topics_that_come_and_go_leave_nothing_behind() -> None:
    configuration = BrokerConfiguration(1, {})
    for number in range(2000):
        name = f"t{number}"
        own = ConfigRecord(TOPIC, name, "segment.ms", str(500 + number))
        configuration.log_config(replay(EMPTY_IMAGE, [TopicRecord(name, UUID(int=number)), own], 0), name)
    assert len(configuration._by_overrides) < 200


def test_topics_with_equal_overrides_are_resolved_once() -> None:
    overrides = {"a": "500", "b": "600", "c": "500"}
    records = [TopicRecord(name, UUID(int=ord(name))) for name in overrides]
    records += [ConfigRecord(TOPIC, name, "segment.ms", value) for name, value in overrides.items()]
    configuration = BrokerConfiguration(1, {})
    image = replay(EMPTY_IMAGE, records, 0)
    a, b, c = (configuration.log_config(image, name) for name in overrides)
    assert a is c
    assert (a.segment_ms, b.segment_ms) == (500, 600)


def test_topics_without_overrides_share_their_resolved_settings() -> None:
    image = image_with((TOPIC, "special", "segment.ms", "500"))
    broker = BrokerConfiguration(1, {"log.roll.ms": "9000"})
    assert broker.log_config(image, "orders") is broker.log_config(image, "payments")
    assert broker.log_config(image, "orders").segment_ms == 9000
    assert broker.log_config(image, "special").segment_ms == 500
    assert broker.log_config(image, "orders").segment_ms == 9000


def test_topics_share_their_settings_with_and_without_a_bucket() -> None:
    broker = BrokerConfiguration(1, {})
    for url in ("", "s3://logs/shop", ""):
        image = replay(EMPTY_IMAGE, [BucketRecord(url)], 0)
        settings = broker.replication_settings(image, "orders")
        assert settings.has_bucket == bool(url)
        assert broker.replication_settings(image, "payments") is settings


def test_a_changed_cluster_default_applies_to_all_topics() -> None:
    broker = BrokerConfiguration(1, {"min.insync.replicas": "1"})
    assert broker.replication_settings(EMPTY_IMAGE, "orders").min_insync_replicas == 1
    image = image_with((BROKER, CLUSTER_DEFAULT, "min.insync.replicas", "2"))
    for topic in ("orders", "payments"):
        assert broker.replication_settings(image, topic).min_insync_replicas == 2


@pytest.mark.parametrize(
    ("name", "text", "changed"),
    [
        ("log.cleaner.backoff.ms", "5", {"backoff": 0.005}),
        ("log.cleaner.dedupe.buffer.size", "5", {"memory": 5}),
        ("log.cleaner.io.buffer.size", "5", {"chunk": 5}),
        ("log.cleaner.io.max.bytes.per.second", "5.5", {"bytes_per_second": 5.5}),
    ],
)
def test_the_cleaner_follows_dynamic_configs(name: str, text: str, changed: Any) -> None:
    configuration = BrokerConfiguration(1, {name: "9"})
    before = CleanerSettings.of(configuration, EMPTY_IMAGE)
    after = CleanerSettings.of(configuration, image_with((BROKER, CLUSTER_DEFAULT, name, text)))
    assert after == replace(before, **changed) != before
