"""The configs that a copy takes from its source."""

import pytest

from kafkawire.errors import KafkaError
from kafkawire.private.mirrored_configs import PREFIXES_OF_ONE_CLUSTER
from kraft.admin.operations.records.copying.topic_configs import configs_of_copy, refused_keys
from kraft.admin.operations.topics.mirrored import is_copied_config
from kraft.server.broker.mirrors.topic_configs import SourceConfig, plan_configs
from metadata.configs.keys import TOPIC_KEYS, ConfigLayers
from metadata.image import MetadataImage
from metadata.levels import Level, require


@pytest.mark.parametrize(
    ("name", "broker_key", "safe", "risky"),
    [
        ("flush.messages", "log.flush.interval.messages", "1", str(2**63 - 1)),
        ("flush.ms", "log.flush.interval.ms", "100", "1000"),
        ("unclean.leader.election.enable", "unclean.leader.election.enable", "false", "true"),
    ],
)
def test_a_default_of_the_source_never_weakens_durability(name, broker_key, safe, risky):
    def changes(theirs, ours, is_own=False):
        layers = ConfigLayers(static={broker_key: ours})
        return plan_configs([SourceConfig(name, theirs, is_own)], layers).changes

    assert changes(theirs=risky, ours=safe) == {}
    assert changes(theirs=safe, ours=risky) == {name: safe}
    assert changes(theirs=risky, ours=safe, is_own=True) == {name: risky}


@pytest.mark.parametrize("name", ["segment.ms", "segment.bytes"])
@pytest.mark.parametrize("is_own", [False, True])
@pytest.mark.parametrize("is_tiered", [False, True])
def test_only_a_tiered_copy_has_segments_of_its_own(name, is_own, is_tiered):
    layers = ConfigLayers(topic={"remote.storage.enable": str(is_tiered).lower(), name: "3600000"})
    changes = plan_configs([SourceConfig(name, "7200000", is_own)], layers).changes
    assert changes == ({} if is_tiered else {name: "7200000"})
    assert is_copied_config(name, is_tiered=is_tiered) == bool(changes)


def test_the_commands_know_each_kind_of_key_that_a_mirror_leaves_alone():
    of_this_cluster = [name for name in TOPIC_KEYS if name.startswith(PREFIXES_OF_ONE_CLUSTER)]
    assert "iceberg.enable" in of_this_cluster
    assert [name for name in of_this_cluster if is_copied_config(name)] == []


def test_the_removal_of_a_key_follows_although_the_source_hides_its_default():
    layers = ConfigLayers(topic={"internal.segment.bytes": "4096"})
    assert plan_configs([], layers).changes == {"internal.segment.bytes": None}
    assert plan_configs([SourceConfig("internal.segment.bytes", "4096", is_own=True)], layers).changes == {}


VALIDATING = {
    "confluent.value.schema.validation": "true",
    "confluent.value.subject.name.strategy": "io.confluent.kafka.serializers.subject.RecordNameStrategy",
}


def test_validation_follows_only_with_the_schemas():
    source = [SourceConfig(*config, is_own=True) for config in VALIDATING.items()]
    assert plan_configs(source, ConfigLayers())[:2] == ({}, tuple(VALIDATING))
    assert plan_configs(source, ConfigLayers(), has_schemas=True)[:2] == (VALIDATING, ())


def test_kraft_copy_leaves_validation_out_and_drops_a_key_above_the_level():
    switch, strategy = VALIDATING
    configs, (note,) = configs_of_copy(VALIDATING, {}, 1)
    assert switch not in configs
    assert switch in note
    with pytest.raises(KafkaError) as refusal:
        require(MetadataImage(), Level.SCHEMAS, strategy)
    assert refused_keys(configs, refusal.value.message) == [strategy]
