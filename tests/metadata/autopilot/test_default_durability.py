"""The replicas and the minimum of topics for which nobody has chosen them."""

import pytest

from kafkawire.errors import ErrorCode
from kraft.server.broker.configuration import BrokerConfiguration
from metadata.autopilot.settings import is_engaged
from metadata.configs.keys import ConfigSource, resolve_topic
from metadata.controller.commands.all_commands import (
    AlterConfigOp,
    AlterConfigsResource,
    ConfigAlteration,
    CreateTopics,
    IncrementalAlterConfigs,
    NewTopic,
)
from metadata.controller.commands.feature_commands import FeatureUpdate, SettleLevel, UpdateFeatures
from metadata.controller.commands.partition_commands import AlterPartitionReassignments, Reassignment
from metadata.controller.commands.restore_commands import (
    BackupSource,
    BeginRestore,
    BuiltPartition,
    CompleteRestore,
    ReportBuiltLogs,
)
from metadata.delta import local_changes
from metadata.durability import MIN_ISR, factor_to_follow, possible_factor
from metadata.levels import CLUSTER_VERSION, FOUNDING, Level
from metadata.records import (
    AutopilotRecord,
    ConfigRecord,
    ConfigResourceType,
    DefaultMinIsrRecord,
    DrainedBroker,
    FeatureLevelRecord,
    TopicOrigin,
)
from metadata.snapshot import decode_snapshot, encode_snapshot
from replication.backups.restored_metadata import backed_up_topic, import_commands
from tests.metadata.autopilot.cluster import AutopilotCluster

TOPIC = ConfigResourceType.TOPIC
BROKER = ConfigResourceType.BROKER
with_and_without_autopilot = pytest.mark.parametrize("autopilot", ["true", "false"])


def plain(*brokers, **static):
    return AutopilotCluster(*brokers, autopilot_enable="false", **static)


def shape(cluster, name="t"):
    """The replicas and the minimum. A broker applies the controller's minimum, whatever its file says."""
    minimum = cluster.min_isr(name)
    for static in ({}, {MIN_ISR: "3"}):
        settings = BrokerConfiguration(1, static).replication_settings(cluster.image, name)
        assert settings.min_insync_replicas == minimum
    return len(cluster.partition(name).replicas), minimum


def set_minimum(cluster, kind, name, value):
    op = AlterConfigOp.DELETE if value is None else AlterConfigOp.SET
    resource = AlterConfigsResource(kind, name, (ConfigAlteration(MIN_ISR, op, value),))
    return cluster.ask(IncrementalAlterConfigs((resource,))).resources[0].error_code


def at_level(cluster, level, *records):
    """Put a cluster into the state in which a lower level has left it."""
    stored = cluster.config.static.get(MIN_ISR, "1")
    cluster.inherit(
        FeatureLevelRecord(CLUSTER_VERSION, level), ConfigRecord(BROKER, "", MIN_ISR, stored), *records
    )


def finalize(cluster):
    cluster.ask(UpdateFeatures((FeatureUpdate(CLUSTER_VERSION, Level.SAFE_DEFAULTS.value, 1),)))


def reassign(cluster, number, *replicas):
    cluster.ask(AlterPartitionReassignments((Reassignment("t", number, replicas),)))


@with_and_without_autopilot
@pytest.mark.parametrize(("brokers", "expected"), [(1, (1, 1)), (2, (2, 1)), (3, (3, 2)), (5, (3, 2))])
def test_a_topic_gets_up_to_three_replicas(autopilot, brokers, expected):
    cluster = AutopilotCluster(*range(1, brokers + 1), autopilot_enable=autopilot)
    cluster.topic("t", 2)
    assert shape(cluster) == expected
    assert not cluster.image.configs.topic("t")
    assert is_engaged(cluster.image) == (autopilot == "true")
    assert decode_snapshot(encode_snapshot(cluster.image)) == cluster.image


def test_three_named_replicas_get_the_minimum_at_once_even_while_brokers_are_down():
    cluster = plain(1, 2, 3)
    cluster.fence(2, 3)
    reply = cluster.ask(CreateTopics((NewTopic("t", 1, 3), NewTopic("two", 1, 2))))
    assert (shape(cluster), shape(cluster, "two")) == ((3, 2), (2, 1))
    shown = [
        {config.name: config.value for config in reply.configs_of(topic)}[MIN_ISR] for topic in reply.topics
    ]
    assert shown == ["2", "1"]


def test_the_minimum_is_described_as_a_default():
    cluster = plain(1, 2, 3)
    cluster.topic("t", 1)
    described = resolve_topic(BrokerConfiguration(1, {}).layers(cluster.image, "t"))[MIN_ISR]
    assert (described.value, described.source) == (2, ConfigSource.DEFAULT_CONFIG)
    assert [synonym.text for synonym in described.synonyms] == ["2"]


@with_and_without_autopilot
def test_a_topic_grows_with_each_broker_and_its_minimum_waits_for_three_in_sync(autopilot):
    cluster = AutopilotCluster(1, autopilot_enable=autopilot)
    cluster.topic("t", 4)
    cluster.topic("named", 1, 1)
    cluster.start(2)
    assert is_engaged(cluster.image)
    cluster.rest()
    assert shape(cluster) == (2, 1)
    cluster.start(3)
    cluster.steer()
    assert cluster.image.autopilot.rate
    cluster.steer()
    assert shape(cluster) == (3, 1)
    cluster.copy()
    before = cluster.image
    assert cluster.steer().secured == ("t",)
    assert "t" in local_changes(before, cluster.image, 1).topic_configs
    cluster.rest()
    assert (shape(cluster), shape(cluster, "named")) == ((3, 2), (1, 1))
    assert is_engaged(cluster.image) == (autopilot == "true")


def test_a_broker_that_is_down_does_not_keep_a_topic_from_its_second_replica():
    cluster = plain(1)
    cluster.topic("t", 1)
    cluster.start(2, 3)
    cluster.fence(3)
    cluster.rest()
    assert shape(cluster) == (2, 1)


@with_and_without_autopilot
def test_a_configured_factor_wins(autopilot):
    cluster = AutopilotCluster(1, 2, 3, autopilot_enable=autopilot, default_replication_factor="1")
    cluster.topic("t", 1)
    cluster.rest()
    assert shape(cluster) == (1, 1)


def test_a_minimum_that_somebody_has_set_wins_until_it_is_removed():
    cluster = plain(1, 2, 3)
    cluster.topic("t", 1)
    for kind, name in ((TOPIC, "t"), (BROKER, "")):
        assert set_minimum(cluster, kind, name, "1") is ErrorCode.NONE
        assert shape(cluster) == (3, 1)
        assert set_minimum(cluster, kind, name, None) is ErrorCode.NONE
        assert shape(cluster) == (3, 2)
    configured = plain(1, 2, 3, min_insync_replicas="1")
    configured.topic("t", 1)
    assert shape(configured) == (3, 1)


def test_the_removal_of_the_clusters_minimum_clears_the_eligible_replicas_that_it_outdates():
    cluster = plain(1, 2, 3)
    set_minimum(cluster, BROKER, "", "3")
    cluster.create("t", (1, 2, 3))
    cluster.create("two", (1, 2))
    cluster.fence(2)
    assert cluster.partition().elr == cluster.partition("two").elr == (2,)
    set_minimum(cluster, BROKER, "", None)
    assert cluster.partition().elr == cluster.partition("two").elr == ()


def test_the_minimum_falls_when_no_partition_keeps_three_replicas_and_rises_again():
    cluster = plain(1, 2, 3)
    cluster.create("t", (1, 2, 3), (1, 2, 3))
    reassign(cluster, 0, 1, 2)
    cluster.rest()
    assert shape(cluster) == (2, 2)
    reassign(cluster, 1, 1, 2)
    cluster.fence(2)
    assert cluster.partition().elr == (2,)
    cluster.rest()
    assert shape(cluster) == (2, 1)
    assert cluster.partition().elr == (), "the leader commits alone"
    cluster.heartbeat(2)
    for number in (0, 1):
        reassign(cluster, number, 1, 2, 3)
    cluster.steer()
    assert shape(cluster) == (3, 1)
    cluster.rest()
    assert shape(cluster) == (3, 2)


def test_level_17_gets_nothing_new_and_finalizing_raises_the_minimums():
    cluster = plain(1, 2, 3)
    at_level(cluster, 17)
    cluster.topic("t", 1, 3)
    cluster.topic("lax", 1, 3, min_insync_replicas="1")
    cluster.topic("old", 1)
    cluster.rest()
    assert not is_engaged(cluster.image)
    assert set_minimum(cluster, BROKER, "", None) is ErrorCode.INVALID_CONFIG
    assert {(topic.origin <= TopicOrigin.GROWN, topic.default_min_isr) for topic in cluster.image.topics} == {
        (True, None)
    }
    cluster.fence(3)
    finalize(cluster)
    assert MIN_ISR not in cluster.image.configs.cluster_defaults
    cluster.steer()
    assert shape(cluster) == (3, 1)
    cluster.heartbeat(3)
    cluster.take_over()
    assert is_engaged(cluster.image)
    cluster.rest()
    assert [shape(cluster, name) for name in ("t", "lax", "old")] == [(3, 2), (3, 1), (1, 1)]
    assert not is_engaged(cluster.image)


def test_finalizing_keeps_the_minimum_of_the_controllers_file():
    cluster = plain(1, 2, 3, min_insync_replicas="1")
    at_level(cluster, 17)
    cluster.topic("t", 1, 3)
    finalize(cluster)
    cluster.rest()
    assert shape(cluster) == (3, 1)


@pytest.mark.parametrize("in_file", [2, 3])
def test_finalizing_replaces_the_stored_1_by_the_minimum_of_the_controllers_file(in_file):
    cluster = plain(1, 2, 3, min_insync_replicas=str(in_file))
    at_level(cluster, 17, ConfigRecord(BROKER, "", MIN_ISR, "1"))
    cluster.topic("old", 1, 3)
    finalize(cluster)
    cluster.topic("t", 1)
    assert shape(cluster) == shape(cluster, "old") == (3, in_file)


def test_level_17_lowers_a_partition_to_one_replica_at_once():
    cluster = plain(1, 2, 3)
    at_level(cluster, 17)
    cluster.topic("t", 1, 3)
    reassign(cluster, 0, 2)
    assert cluster.partition().replicas == (2,)


def test_topics_from_before_a_new_clusters_last_voter_grow_too():
    cluster = plain(1, 2)
    at_level(cluster, 0, FeatureLevelRecord(FOUNDING, 1))
    cluster.topic("t", 1)
    cluster.topic("named", 1, 1)
    assert shape(cluster) == (2, 1)
    cluster.start(3)
    cluster.ask(SettleLevel())
    cluster.rest()
    assert (shape(cluster), shape(cluster, "named")) == ((3, 2), (1, 1))


def test_a_topic_that_was_taken_over_keeps_its_minimum_also_in_a_backup():
    cluster = plain(1, 2, 3)
    topic = cluster.create("t", (1, 2, 3))
    cluster.inherit(DefaultMinIsrRecord(topic.topic_id, 1))
    cluster.rest()
    assert shape(cluster) == (3, 1)
    assert backed_up_topic(cluster.image, cluster.image.topics.by_name["t"]).default_min_isr == 1


def restore(cluster, source):
    """Restore all topics of the cluster `source`, up to the building of their logs."""
    backup = BackupSource(("file:///bucket",), "catalogs/7", 7)
    for command in (BeginRestore(backup, ()), *import_commands(backup, source.image), CompleteRestore()):
        cluster.ask(command)
    for topic in cluster.image.topics:
        partition = topic.partitions[0]
        built = BuiltPartition(topic.topic_id, 0, partition.partition_epoch, partition.replicas)
        cluster.ask(ReportBuiltLogs((built,), now_ms=0))


def test_a_topic_that_is_restored_to_one_machine_grows_without_stopping_writes():
    source = plain(1, 2, 3)
    source.topic("t", 1)
    source.topic("named", 1, 3)
    cluster = plain(1)
    restore(cluster, source)
    cluster.start(2, 3)
    cluster.ask(AlterPartitionReassignments((Reassignment("named", 0, (1, 2, 3)),)))
    assert shape(cluster, "named") == (3, 1), "only one replica is in sync"
    cluster.rest()
    assert shape(cluster) == shape(cluster, "named") == (3, 2)


@pytest.mark.parametrize(
    ("level", "stored", "of_new_topics"), [(17, 1, 2), (17, 3, 3), (Level.SAFE_DEFAULTS.value, 1, 1)]
)
def test_a_restore_keeps_the_topics_minimums_and_only_a_chosen_one_of_the_cluster(
    level, stored, of_new_topics
):
    source = plain(1, 2, 3)
    at_level(source, level, ConfigRecord(BROKER, "", MIN_ISR, str(stored)))
    source.topic("restored", 1, 3)
    cluster = plain(1, 2, 3)
    restore(cluster, source)
    cluster.topic("t", 1)
    cluster.rest()
    assert shape(cluster, "restored") == (3, stored)
    assert shape(cluster) == (3, of_new_topics)


@pytest.mark.parametrize("brokers", [(1,), (1, 2, 3)])
def test_a_restore_below_level_18_stores_nothing_of_that_level(brokers):
    source = plain(*brokers)
    source.topic("t", 1)
    cluster = plain(1, 2, 3)
    at_level(cluster, 17)
    restore(cluster, source)
    topic = cluster.image.topics.by_name["t"]
    assert topic.origin <= TopicOrigin.GROWN
    assert topic.default_min_isr is None


def test_a_dead_letter_topic_asks_for_no_more_replicas_than_the_cluster_can_place():
    cluster = plain(1, 2, 3, 4)
    cluster.topic("t", 1, 4)

    def replicas_of_dead_letters(name):
        factor = factor_to_follow(cluster.image, cluster.partition(), default=possible_factor(cluster.image))
        cluster.topic(name, 1, factor)
        return len(cluster.partition(name).replicas), cluster.image.topics.by_name[name].is_growing

    assert replicas_of_dead_letters("dlq.all") == (4, False)
    cluster.inherit(AutopilotRecord(drains=(DrainedBroker(3), DrainedBroker(4))))
    assert replicas_of_dead_letters("dlq.drained") == (2, True)
