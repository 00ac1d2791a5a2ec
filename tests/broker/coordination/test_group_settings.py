"""The keys of KIP-848 groups, as a broker reads them."""

import pytest

from kafkawire.errors import KafkaError
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.groups.wiring import GroupTimings, group_config
from metadata.configs.keys import broker_key, validate_group_configs
from metadata.configs.types import parse_value
from metadata.image import MetadataImage
from metadata.records import ConfigRecord, ConfigResourceType
from metadata.replay import replay

PACKAGE = "org.apache.kafka.coordinator.group.assignor"
ASSIGNORS = "group.consumer.assignors"
PROTOCOLS = "group.coordinator.rebalance.protocols"
GROUP = ConfigResourceType.GROUP
BROKER = ConfigResourceType.BROKER


def image_with(*configs: tuple[ConfigResourceType, str, str, str]) -> MetadataImage:
    return replay(MetadataImage(), [ConfigRecord(*each) for each in configs], 0)


def test_kafkas_assignors_are_known_by_their_classes() -> None:
    configuration = BrokerConfiguration(1, {ASSIGNORS: f"{PACKAGE}.RangeAssignor,{PACKAGE}.UniformAssignor"})
    assert group_config(configuration).consumer.assignors == ("range", "uniform")


@pytest.mark.parametrize(
    ("key", "value", "words"),
    [
        (ASSIGNORS, "uniform,com.example.Mine", "com.example.Mine is not built in"),
        (ASSIGNORS, f"range,{PACKAGE}.RangeAssignor", "duplicate"),
        (ASSIGNORS, "", "must not be empty"),
        (PROTOCOLS, "consumer", "classic protocol is always enabled"),
        (PROTOCOLS, "classic,other", "must be one of"),
    ],
)
def test_impossible_values_are_refused(key: str, value: str, words: str) -> None:
    with pytest.raises(KafkaError, match=words):
        parse_value(broker_key(key), value)


def test_the_assignment_interval_follows_the_dynamic_configs() -> None:
    timings = GroupTimings(BrokerConfiguration(1, {}))
    assert timings.of(MetadataImage(), "g").assignment_interval_ms == 1000
    image = image_with(
        (BROKER, "", "group.consumer.assignment.interval.ms", "99000"),
        (GROUP, "own", "consumer.assignment.interval.ms", "0"),
    )
    assert [timings.of(image, name).assignment_interval_ms for name in ("g", "own")] == [15_000, 0]


def test_a_groups_value_is_held_within_limits_that_were_narrowed_later() -> None:
    static = {"group.consumer.max.session.timeout.ms": "50000", "group.consumer.heartbeat.interval.ms": "100"}
    image = image_with((GROUP, "g", "consumer.session.timeout.ms", "60000"))
    assert GroupTimings(BrokerConfiguration(1, static)).of(image, "g") == (100, 50_000, 1000)


def test_a_groups_value_is_checked_against_the_nodes_values_and_not_the_defaults() -> None:
    static = {
        "group.consumer.min.session.timeout.ms": "100",
        "group.consumer.min.heartbeat.interval.ms": "100",
        "group.consumer.max.heartbeat.interval.ms": "1000",
        "group.consumer.heartbeat.interval.ms": "500",
    }
    validate_group_configs({"consumer.session.timeout.ms": "2000"}, static)
    with pytest.raises(KafkaError, match="must be greater than consumer"):
        validate_group_configs({"consumer.session.timeout.ms": "500"}, static)
