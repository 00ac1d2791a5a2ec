"""The work of a command, and of its records on a broker, does not follow the size of the cluster.

One story runs beside few and beside many other topics, settings, ACLs, quotas and users. Calls find the loops
in Python. The peak of allocated memory finds the copies that a single built-in makes.
"""

import random
import tracemalloc
from functools import cache
from typing import get_args
from uuid import UUID

import pytest
from msgspec.structs import replace

from kafkawire.access.acls import Acl, AclFilter
from kafkawire.private.mirrors import MirrorSettings, MirrorSource
from metadata import records
from metadata.controller.commands import (
    acl_commands,
    autopilot_commands,
    bucket_commands,
    client_commands,
    feature_commands,
    join_commands,
    mirror_commands,
    partition_commands,
    restore_commands,
    token_commands,
    voter_commands,
)
from metadata.controller.commands import all_commands as commands
from metadata.delta import MetadataDelta, changes_for
from metadata.image import PartitionImage
from metadata.partition_records import AddedPartitions, partitions_record
from metadata.records import ConfigResourceType, QuotaEntityPart
from metadata.replay import replay
from tests.counted_calls import calls_of
from tests.metadata.conftest import unchecked_cluster

FEW = 1500
MANY = 15_000
OTHER_BROKERS = (11, 12, 13)
URL = "file:///bucket"
TOPIC = ConfigResourceType.TOPIC
BROKER = ConfigResourceType.BROKER


def others(count):
    """Records that the story never touches. Their replicas are on other brokers."""
    chance = random.Random(1)
    added = []
    for name in (f"other.{number}" for number in range(count)):
        topic_id = UUID(int=chance.getrandbits(128))
        replicas = tuple(chance.sample(OTHER_BROKERS, 3))
        added.append(AddedPartitions(topic_id, 0, [PartitionImage(replicas, replicas, replicas[0], 0, 0)]))
        yield records.TopicRecord(name, topic_id, records.TopicOrigin.NAMED)
        yield records.ConfigRecord(TOPIC, name, "min.insync.replicas", "2")
        yield records.AccessControlEntryRecord(Acl.from_codes(2, name, 3, "User:ann", "*", 3, 3))
        yield records.ClientQuotaRecord((QuotaEntityPart("user", name),), "producer_byte_rate", 1.0)
        yield records.UserScramCredentialRecord(name, records.ScramMechanism(1), b"s", b"k", b"k", 4096)
        yield records.LastCleaningRecord(topic_id, 0, 1, 0)
    yield partitions_record(added)


def setting(kind, name, key, value):
    change = commands.ConfigAlteration(name=key, op=commands.AlterConfigOp.SET, value=value)
    return commands.IncrementalAlterConfigs((commands.AlterConfigsResource(kind, name, (change,)),))


def topics_story(cluster):
    assigned = (commands.ReplicaAssignment(0, (1, 2, 3)), commands.ReplicaAssignment(1, (2, 3, 1)))
    yield commands.CreateTopics((commands.NewTopic("t", assignments=assigned),))
    yield commands.CreateTopics((commands.NewTopic("placed.t", 2, 3),))
    yield commands.CreatePartitions((commands.NewPartitions("placed.t", 3),))
    yield commands.DeleteTopics(("placed.t",))
    yield setting(TOPIC, "t", "min.insync.replicas", "3")
    yield commands.AlterPartition(1, cluster.epochs[1], (cluster.proposal((1, 2)),))
    yield setting(TOPIC, "t", "min.insync.replicas", "1")
    yield setting(BROKER, "", "min.insync.replicas", "2")
    yield setting(BROKER, "", "unclean.leader.election.enable", "false")
    yield commands.ElectLeaders(commands.ElectionType.PREFERRED, (commands.RequestedPartition("t", 0),))
    yield partition_commands.AlterPartitionReassignments((partition_commands.Reassignment("t", 1, (2, 3)),))
    topic_id = cluster.image.topics.get("t").topic_id
    yield commands.RecordCleanings((records.LastCleaningRecord(topic_id, 0, 5, 0),))
    yield autopilot_commands.SetPaused(True)
    yield autopilot_commands.ReleaseTopic("t")
    yield autopilot_commands.SetDrain(3)
    yield autopilot_commands.Steer(1000)


def brokers_story(cluster):
    def heartbeat(broker_id, **wishes):
        return commands.BrokerHeartbeat(broker_id, cluster.epochs[broker_id], cluster.image.offset, **wishes)

    yield commands.AllocateProducerIds(1, cluster.epochs[1])
    yield commands.BrokerConnected(1, cluster.epochs[1])
    yield heartbeat(1)
    yield heartbeat(2, limps=True)
    yield commands.BrokerDisconnected(1, cluster.epochs[1])
    cluster.now += 1
    yield commands.Tick()
    yield replace(cluster.registration(1), logs=(b"",))
    cluster.epochs[1] = cluster.broker(1).epoch
    yield heartbeat(1)
    yield heartbeat(3, want_shutdown=True)
    yield commands.UnregisterBroker(3)
    yield join_commands.AdmitNode(records.PeerEndpoint("10.0.0.9", 9093), 0)
    yield join_commands.RotateJoinToken(b"salt")
    yield voter_commands.MarkController(
        records.ControllerMarkRecord(9, UUID(int=9), records.ControllerMark(1))
    )
    yield feature_commands.SettleLevel()
    downgrade = (feature_commands.FeatureUpdate("share.version", 0, 2),)
    yield feature_commands.UpdateFeatures(downgrade)
    yield feature_commands.FinalizeFeatures((feature_commands.FeatureUpdate("share.version", 1, 1),))


def security_story(_cluster):
    yield acl_commands.CreateAcls((acl_commands.AclCreation(2, "t", 3, "User:ann", "*", 3, 3),))
    yield acl_commands.DeleteAcls((AclFilter(2, "t", 3, "User:ann"),))
    rate = client_commands.QuotaOp("producer_byte_rate", 2.0)
    yield client_commands.AlterClientQuotas(
        (client_commands.QuotaAlteration((QuotaEntityPart("user", "ann"),), (rate,)),)
    )
    yield client_commands.AlterUserScramCredentials(
        (), (client_commands.ScramUpsertion("bob", 1, 4096, b"s", b"p"),)
    )
    yield client_commands.AlterUserScramCredentials((client_commands.ScramDeletion("bob", 1),), ())
    yield token_commands.CreateDelegationToken("id", b"print", "User:ann", "User:ann")
    yield token_commands.RenewDelegationToken(b"print", "User:ann", 1000)
    yield token_commands.ExpireDelegationToken(b"print", "User:ann", -1)


def bucket_story(cluster):
    topic_id = cluster.image.topics.get("t").topic_id
    yield setting(BROKER, "", "object.storage.url", URL)
    yield bucket_commands.SetBucket(URL)
    commit = bucket_commands.CommitCatalog(cluster.image.bucket.next_number, "catalog", 5, "catalog")
    yield bucket_commands.AnnounceCatalog(commit)
    yield commit
    yield bucket_commands.ConfirmMetadata()
    yield bucket_commands.UpdateKeptPoints(URL, kept=("kept",))
    yield bucket_commands.ExpireCatalogs(URL, 1, (), ())
    yield bucket_commands.UpdateDamage(
        URL, (), (records.BucketDamage(topic_id, 0, 0, 1, "object", "missing"),)
    )
    yield bucket_commands.LeadForRepair(topic_id, 0, cluster.partition().partition_epoch, 2)
    yield bucket_commands.RaiseLeaderEpoch(topic_id, 0, 7)
    yield bucket_commands.FinishMove("file:///other", "catalog", "catalog")
    yield bucket_commands.BeginIcebergTable(topic_id, "folder", 0)
    yield bucket_commands.CommitIcebergTable("", replace(cluster.image.iceberg_tables["folder"], size=1))
    yield bucket_commands.DropIcebergTable("folder")
    yield bucket_commands.ForgetIcebergTable("folder")
    source = restore_commands.BackupSource((URL,), "catalog", 4)
    saved = restore_commands.BackedUpTopic("restored", topic_id, 1, 1, {})
    yield restore_commands.BeginRestore(source, ())
    yield restore_commands.ImportMetadata(source, (), (saved,))
    yield restore_commands.CompleteRestore()
    yield restore_commands.RestoreOneTopic(source, saved, with_groups=True)
    restored = cluster.image.topics.get("restored")
    yield restore_commands.ReportRestoredGroups(restored.topic_id)
    yield restore_commands.HandOverUnbuilt(restored.topic_id, 0, 0)
    partition = cluster.partition("restored")
    built = restore_commands.BuiltPartition(
        restored.topic_id, 0, partition.partition_epoch, partition.replicas
    )
    yield restore_commands.ReportBuiltLogs((built,), 0)
    yield bucket_commands.FinishObjectCopy(URL, restored.topic_id)
    yield commands.DeleteTopics(("restored",))


def mirrors_story(cluster):
    copied = mirror_commands.SourceTopic("copied", b"i" * 16, (), 1, 1, 0)
    yield mirror_commands.SaveMirror("m", MirrorSettings(), MirrorSource("source:9092"), "source")
    yield mirror_commands.SyncMirrorTopics("m", (copied,))
    yield mirror_commands.AttachMirrorTopics("m", (copied,))
    yield mirror_commands.TruncateMirrorTopic("m", copied, {0: 0})
    yield mirror_commands.NoteCopiedAccess("m", (b"acl",))
    yield mirror_commands.StopMirrorTopics("m")
    topic_id = cluster.image.topics.get("copied").topic_id
    epoch = cluster.partition("copied").leader_epoch
    yield mirror_commands.ReportMirrorPartitions(
        "m", (mirror_commands.PartitionReport(topic_id, 0, epoch, 0),)
    )
    yield mirror_commands.DeleteMirror("m")


def further_records(cluster):
    """The kinds that the story's commands do not write."""
    topic_id = cluster.image.topics.get("t").topic_id
    yield records.PartitionRecord(2, topic_id, (1, 2), (1, 2), 1, 0, 0)
    yield records.WantedReplicasRecord(topic_id, 3)
    yield records.DefaultMinIsrRecord(topic_id, None)
    yield records.BrokerLogDirsRecord(1, cluster.epochs[1], (UUID(int=5),))
    yield records.UnregisteredBrokersRecord({7: 1})
    yield records.DeletedTopicsRecord((UUID(int=6),))
    yield records.MetadataIdRecord(UUID(int=7))
    yield records.FreshIdsRecord()
    yield records.RestoreRecord()
    yield records.RemoveKeptPointRecord("kept")


REFUSED = (bucket_commands.FinishMove, restore_commands.BeginRestore)
"""A cluster with topics refuses a restore, and no move has begun."""
STORIES = (topics_story, security_story, bucket_story, mirrors_story, brokers_story)


def work_of(action):
    """The calls of an action, and the peak of the bytes that it allocates."""
    tracemalloc.start()
    try:
        return calls_of(action), tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


def follow(image, batch):
    delta = MetadataDelta(image, replay(image, batch, image.next_offset))
    return changes_for(delta, 1), delta.brokers, delta.created_topics, delta.grown_topics


@cache
def costs(size):
    """The work of each command, of a takeover, and of each record on a broker."""
    cluster = unchecked_cluster(1, 2, 3, 4, *OTHER_BROKERS)
    cluster.inherit(*others(size))
    cluster.inherit(
        records.AutopilotRecord(tuple(records.DrainedBroker(each, False) for each in OTHER_BROKERS))
    )
    log = cluster.controller.log
    found = []
    log.clear()  # a longer list would allocate more when it grows

    def replayed(image, batch):
        for record in batch:
            found.append((type(record), work_of(lambda: follow(image, [record]))))  # noqa: B023 - called at once
            image = replay(image, [record], image.next_offset)

    for command in (command for story in STORIES for command in story(cluster)):
        image = cluster.image
        known = len(log)
        ask = cluster.refused if isinstance(command, REFUSED) else cluster.ask
        found.append((type(command), work_of(lambda: ask(command))))  # noqa: B023 - called at once
        replayed(image, log[known:])
    replayed(cluster.image, further_records(cluster))
    found.append(("takeover", work_of(cluster.take_over)))
    return found


def test_no_work_follows_the_size_of_the_cluster():
    assert [kind for kind, _ in costs(FEW)] == [kind for kind, _ in costs(MANY)]
    grown = [
        (kind, few, many)
        for (kind, few), (_, many) in zip(costs(FEW), costs(MANY), strict=True)
        if many[0] > few[0] * 1.2 + 20 or many[1] > few[1] + 50_000
    ]
    assert grown == []


@pytest.mark.parametrize("kinds", [commands.Command, records.MetadataRecord], ids=["commands", "records"])
def test_the_story_has_every_kind(kinds):
    assert set(get_args(kinds)) - {kind for kind, _ in costs(FEW)} == set()
