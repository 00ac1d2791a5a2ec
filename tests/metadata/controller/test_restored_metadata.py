"""The controller detects a metadata log that is new or older than the brokers' logs."""

from uuid import UUID

import pytest
from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from metadata.controller.commands.all_commands import (
    AllocateProducerIds,
    AllocateProducerIdsReply,
    BrokerHeartbeat,
)
from metadata.controller.instant import InstantController
from metadata.first_ids import first_producer_id
from metadata.image import NO_METADATA_ID, MetadataImage
from metadata.records import NoOpRecord
from metadata.replay import replay
from metadata.snapshot import decode_snapshot, encode_snapshot


def test_each_new_metadata_log_has_an_id_that_stays(cluster):
    metadata_id = cluster.image.metadata_id
    assert metadata_id != NO_METADATA_ID
    cluster.take_over()
    assert cluster.image.metadata_id == metadata_id
    assert decode_snapshot(encode_snapshot(cluster.image)).metadata_id == metadata_id


def test_a_log_that_the_first_release_began_gets_no_id(cluster):
    """Nodes of that release could not read it, and clusters are upgraded node by node."""
    controller = InstantController(cluster.controller.config, cluster.controller._random)
    controller.image = replay(MetadataImage(), [NoOpRecord()], 0)
    controller.take_over(0.0)
    assert controller.image.metadata_id == NO_METADATA_ID


@pytest.mark.parametrize("theirs", [NO_METADATA_ID, UUID(int=5)])
def test_a_broker_with_logs_of_other_metadata_is_refused(cluster, theirs):
    error = cluster.refused(replace(cluster.registration(4), metadata_id=theirs))
    assert error.code is ErrorCode.INCONSISTENT_CLUSTER_ID
    assert "\n" not in error.message
    cluster.ask(replace(cluster.registration(4), metadata_id=cluster.image.metadata_id))


def test_producer_ids_continue_above_those_that_brokers_know(cluster):
    """The controllers were restored from a copy: 7,000 ids were given out since."""
    first = first_producer_id(cluster.image.metadata_id)
    cluster.ask(replace(cluster.registration(4), next_producer_id=first + 7000))
    cluster.ask(replace(cluster.registration(5), next_producer_id=first + 5000))
    allocate = AllocateProducerIds(1, cluster.epochs[1])
    assert cluster.ask(allocate) == AllocateProducerIdsReply(first + 7000, 1000)
    assert cluster.ask(replace(allocate, above=first + 9500)) == AllocateProducerIdsReply(first + 9501, 1000)
    assert cluster.ask(replace(allocate, above=20)) == AllocateProducerIdsReply(first + 10501, 1000)


def test_a_broker_that_has_applied_more_than_there_is_must_begin_anew(cluster):
    """The broker's image has topics unknown to these controllers, and their histories may diverge."""
    ahead = BrokerHeartbeat(1, cluster.epochs[1], cluster.image.offset + 1)
    before = cluster.image.next_offset
    with pytest.raises(KafkaError, match="STALE_BROKER_EPOCH") as refused:
        cluster.ask(ahead)
    assert "may lack metadata that this broker has seen" in refused.value.message
    assert refused.value.message.endswith("Start this node again.")
    assert cluster.controller.log[before:] == [NoOpRecord()]


def test_leader_epochs_continue_above_those_in_the_logs(cluster):
    """The brokers have seen more elections than these controllers, which led at epoch 1 already."""
    cluster.create("t", (1, 2, 3), (2, 3, 1), min_insync_replicas="2")
    end = cluster.image.leader_epochs_end + 50
    cluster.pass_time(10)
    cluster.register(1)
    cluster.heartbeat(1)
    assert cluster.partition().leader_epoch < end
    cluster.ask(replace(cluster.registration(2), leader_epochs_end=end))
    assert {partition.leader_epoch for partition in cluster.image.topics.by_name["t"].partitions} == {end}
    assert cluster.image.leader_epochs_end > end
    before = cluster.image
    cluster.ask(replace(cluster.registration(4), leader_epochs_end=end - 10))
    assert cluster.image.topics is before.topics, "the metadata are ahead of this one"
    assert decode_snapshot(encode_snapshot(cluster.image)) == cluster.image
    cluster.create("new", (1,))
    assert cluster.partition("new").leader_epoch == end


def test_no_leader_epoch_reaches_the_end_that_brokers_remember(cluster):
    cluster.create("t", (1, 2, 3))
    for _ in range(5):
        for broker in (1, 2, 3):
            cluster.fence(broker)
            cluster.heartbeat(broker)
        assert 0 < cluster.partition().leader_epoch < cluster.image.leader_epochs_end
