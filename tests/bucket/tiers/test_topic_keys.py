"""The controller checks the keys of tiered topics as Kafka does."""

import pytest

from kafkawire.errors import ErrorCode
from kraft.admin.operations.records.copying.topic_configs import refused_keys
from kraft.server.broker.configuration import BrokerConfiguration
from metadata.controller.commands.all_commands import ConfigEntry, CreateTopics, NewTopic
from metadata.levels import CLUSTER_VERSION, Level
from metadata.records import FeatureLevelRecord
from tests.replication.conftest import Bench

ON = "remote.storage.enable=true"


@pytest.fixture
def bench():
    return Bench(1, {"object.storage.url": "file:///bucket"})


def refusal(bench, configs, name="t"):
    entries = tuple(ConfigEntry(*setting.split("=")) for setting in configs.split())
    (result,) = bench.controller.ask(CreateTopics((NewTopic(name, 1, 1, configs=entries),)), bench.now).topics
    assert result.error_code in (ErrorCode.NONE, ErrorCode.INVALID_CONFIG)
    return result.error_message


@pytest.mark.parametrize(
    "configs",
    [
        "cleanup.policy=compact,delete",
        "local.retention.ms=-1",
        "local.retention.ms=11 retention.ms=10",
        "local.retention.bytes=-1 retention.bytes=10",
        "remote.copy.lag.ms=11 retention.ms=10",
        "remote.copy.lag.bytes=11 local.retention.bytes=10",
        "remote.log.copy.disable=true local.retention.ms=10",
    ],
)
def test_a_rule_binds_only_tiered_topics(bench, configs):
    assert configs.partition("=")[0] in refusal(bench, f"{ON} {configs}")
    assert not refusal(bench, configs)


@pytest.mark.parametrize(
    "configs",
    [
        "cleanup.policy=",
        "local.retention.ms=-1 retention.ms=-1 local.retention.bytes=5",
        "remote.log.copy.disable=true local.retention.ms=10 retention.ms=10 remote.copy.lag.ms=10",
    ],
)
def test_values_at_the_limits_are_accepted(bench, configs):
    assert not refusal(bench, f"{ON} {configs}")


def test_tiering_needs_the_level_and_a_topic_of_users(bench):
    assert "internal" in refusal(bench, f"{ON} cleanup.policy=delete", "__share_group_state")
    bench.controller.commit([FeatureLevelRecord(CLUSTER_VERSION, Level.SCHEMAS)])
    assert "cluster.version" in refusal(bench, ON)


def test_a_copy_into_a_cluster_without_a_bucket_drops_the_key():
    message = refusal(Bench(1), ON)
    assert "object.storage.url" in message
    assert refused_keys({"remote.storage.enable": "true"}, message) == ["remote.storage.enable"]


def test_switching_off_needs_consent(bench):
    assert not refusal(bench, ON)
    broker = BrokerConfiguration(1, {"log.cleanup.policy": "compact", "log.local.retention.ms": "5"})
    bench.configure(remote_storage_enable="false")
    config = broker.log_config(bench.image, "t")
    assert (config.offloads, config.compacts, config.local_retention_ms) == (True, False, 5)
    bench.configure(remote_storage_enable="false", remote_log_delete_on_disable="true")
    assert broker.log_config(bench.image, "t").drops_remote_head
