"""The configs that a copy takes from its source."""

from __future__ import annotations

import pytest

from kafkawire.errors import KafkaError
from kraft.admin.operations.records.copying.topic_configs import configs_of_copy, refused_keys
from kraft.server.broker.mirrors.topic_configs import SourceConfig, plan_configs
from metadata.configs.keys import ConfigLayers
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


VALIDATING = {
    "confluent.value.schema.validation": "true",
    "confluent.value.subject.name.strategy": "io.confluent.kafka.serializers.subject.RecordNameStrategy",
}


def test_validation_follows_only_with_the_schemas():
    source = [SourceConfig(*each, is_own=True) for each in VALIDATING.items()]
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
