"""The controller's part in restores."""

from uuid import UUID

from msgspec.structs import replace

from kafkawire.errors import ErrorCode
from kafkawire.private.mirrors import MirrorSettings, MirrorSource
from metadata.controller.commands.all_commands import CreateTopics, DeleteTopics, NewTopic
from metadata.controller.commands.restore_commands import (
    BackedUpTopic,
    BackupSource,
    BeginRestore,
    BuiltPartition,
    CompleteRestore,
    HandOverUnbuilt,
    ReportBuiltLogs,
    RestoreOneTopic,
)
from metadata.controller.partitions.former_isr import LOST
from metadata.levels import CLUSTER_VERSION
from metadata.records import (
    AutopilotRecord,
    BucketRecord,
    ConfigRecord,
    ConfigResourceType,
    FeatureLevelRecord,
    LoweredMinIsr,
    MirrorRecord,
)
from metadata.snapshot import decode_snapshot, encode_snapshot
from replication.backups import restored_metadata

SOURCE = BackupSource(("file:///bucket",), "catalogs/7", 7)
ONE = RestoreOneTopic(SOURCE, BackedUpTopic("t", UUID(int=5), 2, 3, {"min.insync.replicas": "3"}))
BROKER = ConfigResourceType.BROKER
GROUP = ConfigResourceType.GROUP


def test_an_import_may_be_repeated_and_leaves_out_what_belongs_to_machines(
    cluster, make_cluster, monkeypatch
):
    monkeypatch.setattr(restored_metadata, "COMMAND_BYTES", 10)
    moving = {"min.insync.replicas": "1", "leader.replication.throttled.replicas": "*"}
    topic = cluster.create("t", (1, 2, 3), **moving)
    cluster.create("u", (2,))
    cluster.inherit(
        AutopilotRecord(lowered=(LoweredMinIsr(topic.topic_id, 1, "2"),)),
        ConfigRecord(BROKER, "1", "log.retention.ms", "1"),
        ConfigRecord(BROKER, "", "log.retention.ms", "-1"),
        ConfigRecord(BROKER, "", "object.storage.url", "file:///bucket"),
        ConfigRecord(GROUP, "work", "share.auto.offset.reset", "earliest"),
        MirrorRecord("old", MirrorSource("localhost:1"), "source", MirrorSettings()),
    )
    commands = list(restored_metadata.import_commands(SOURCE, cluster.image))
    assert max(len(each.records + each.topics) for each in commands) == 1
    assert cluster.refused(BeginRestore(SOURCE, ())).code is ErrorCode.POLICY_VIOLATION

    new = make_cluster()
    new.start(1)
    new.ask(BeginRestore(SOURCE, ()))
    new.ask(BeginRestore(replace(SOURCE, catalog="catalogs/8"), ()))
    assert new.ask(CreateTopics((NewTopic("t", 1, 1),))).topics[0].error_code.retriable
    for command in (*commands[:-1], *commands, CompleteRestore(), DeleteTopics(("u",)), *commands):
        new.ask(command)
    configs = new.image.configs
    assert [(each.topic_id, each.wanted_replicas) for each in new.image.topics] == [(topic.topic_id, 3)]
    assert configs.topic("t") == {"min.insync.replicas": "2"}
    assert configs.cluster_defaults.items() - {("min.insync.replicas", "1")} == {("log.retention.ms", "-1")}
    assert (configs.broker(1), configs.group("work")) == ({}, {"share.auto.offset.reset": "earliest"})
    assert new.image.mirrors["old"].settings.is_paused
    assert decode_snapshot(encode_snapshot(new.image)) == new.image


def test_a_topic_is_restored_once_and_not_from_an_expired_catalog(cluster):
    cluster.inherit(BucketRecord(SOURCE.urls[0], expired_below=7))
    assert "has expired" in cluster.refused(replace(ONE, source=replace(SOURCE, number=6))).message
    assert cluster.ask(ONE) == cluster.ask(ONE)
    later = replace(ONE, source=replace(SOURCE, catalog="catalogs/8"))
    assert cluster.refused(later).code is ErrorCode.TOPIC_ALREADY_EXISTS


def test_only_a_cluster_of_level_18_lets_a_topic_wait_for_its_groups(cluster):
    cluster.inherit(BucketRecord(SOURCE.urls[0]), FeatureLevelRecord(CLUSTER_VERSION, 17))
    assert "cluster.version 18" in cluster.refused(replace(ONE, with_groups=True)).message
    cluster.ask(ONE)
    assert not cluster.image.topics.get("t").awaits_groups


def test_each_replica_gets_its_turn_and_each_hand_over_ends_its_epoch(cluster):
    cluster.inherit(BucketRecord(SOURCE.urls[0]))
    cluster.ask(ONE)

    def leader_after_hand_over():
        epoch = cluster.partition().partition_epoch
        for _ in range(2):
            cluster.ask(HandOverUnbuilt(cluster.image.topics.get("t").topic_id, 0, epoch))
        assert cluster.partition().partition_epoch == epoch + 1
        return cluster.partition().leader

    assert {leader_after_hand_over() for _ in range(3)} == {1, 2, 3}
    cluster.fence(2)
    cluster.fence(3)
    assert leader_after_hand_over() == 1


def test_a_replica_that_was_never_in_sync_gets_its_turn_too(cluster):
    cluster.inherit(BucketRecord(SOURCE.urls[0]))
    cluster.fence(2)
    cluster.fence(3)
    cluster.ask(ONE)
    cluster.heartbeat(2)
    assert cluster.partition().isr == (1,)
    cluster.ask(
        HandOverUnbuilt(cluster.image.topics.get("t").topic_id, 0, cluster.partition().partition_epoch)
    )
    assert (cluster.partition().leader, cluster.partition().isr) == (2, (2,))


def test_a_replica_that_will_begin_empty_is_not_eligible(cluster):
    cluster.inherit(BucketRecord(SOURCE.urls[0]))
    cluster.ask(ONE)
    topic_id = cluster.image.topics.get("t").topic_id

    def awaited_after(number, epoch):
        cluster.ask(ReportBuiltLogs((BuiltPartition(topic_id, number, epoch, (1, 2)),), 5000))
        return [each for each in (0, 1) if cluster.image.topics.get("t").awaits_log(each)]

    assert awaited_after(0, 0) == [0, 1]  # broker 3 is in sync
    cluster.fence(3)
    assert cluster.partition().elr == (3,)
    assert awaited_after(0, 0) == [0, 1]  # the report is stale
    assert awaited_after(0, 1) == [1]
    assert (cluster.partition().elr, cluster.partition().former_isr) == ((), ((3, LOST),))
    assert awaited_after(1, 1) == []
    assert cluster.image.topics.get("t").restored is None
    topic = decode_snapshot(encode_snapshot(cluster.image)).topics.get("t")
    assert [now for now in (1, 4999, 5099, 5100) if topic.is_newly_restored(now, 100)] == [4999, 5099]
