"""A config key that can change at run time states the feature level from which every node obeys the key."""

from pathlib import Path

import pytest

from kafkawire.errors import ErrorCode
from metadata.configs.client_metrics_keys import CLIENT_METRICS_KEYS
from metadata.configs.keys import BROKER_KEYS, GROUP_KEYS, TOPIC_KEYS, format_value
from metadata.controller.commands.all_commands import (
    AlterConfigOp,
    AlterConfigsResource,
    ConfigAlteration,
    IncrementalAlterConfigs,
)
from metadata.levels import CLUSTER_VERSION
from metadata.records import ConfigResourceType, FeatureLevelRecord

KEYS_WITHOUT_LEVEL = frozenset(Path(__file__).with_name("keys_without_level.txt").read_text().split())
"""The keys that releases up to 0.10.0 accept at any level. This list is closed."""

RESOURCES = (
    (ConfigResourceType.TOPIC, "orders", TOPIC_KEYS),
    (ConfigResourceType.GROUP, "billing", GROUP_KEYS),
    (ConfigResourceType.BROKER, "", BROKER_KEYS),
    (ConfigResourceType.CLIENT_METRICS, "all", CLIENT_METRICS_KEYS),
)


def test_each_new_key_states_its_level():
    keys = [key for _, _, table in RESOURCES for key in table.values()]
    without_level = {key.name for key in keys if key.since is None and not key.read_only}
    new = without_level - KEYS_WITHOUT_LEVEL
    assert not new, f"an old broker would ignore {new}: declare the key with `since=Level.…`"


def keys_with_a_level_and_a_default():
    for resource_type, name, table in RESOURCES:
        for key in table.values():
            if key.since is not None and key.default_needs_level and key.default is not None:
                yield pytest.param(resource_type, name, key, id=key.name)


@pytest.mark.parametrize(("resource_type", "name", "key"), list(keys_with_a_level_and_a_default()))
def test_a_key_is_refused_below_its_level(make_cluster, resource_type, name, key):
    cluster = make_cluster()
    cluster.inherit(FeatureLevelRecord(CLUSTER_VERSION, key.since - 1))
    cluster.start(1)
    alteration = ConfigAlteration(key.name, AlterConfigOp.SET, format_value(key.default))
    command = IncrementalAlterConfigs((AlterConfigsResource(resource_type, name, (alteration,)),))
    (result,) = cluster.ask(command).resources
    assert result.error_code == ErrorCode.INVALID_CONFIG
    assert f"{key.name} needs cluster.version {key.since.value}" in result.error_message
