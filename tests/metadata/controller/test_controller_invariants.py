"""Each invariant of the controller finds the records that break it."""

from typing import Any

import pytest

from metadata.controller.invariants import violations
from metadata.image import MetadataImage
from metadata.partition_records import gathered
from metadata.records import (
    LeaderEpochFloorRecord,
    LeaderRecoveryState,
    MetadataRecord,
    PartitionChangeRecord,
    ProducerIdsRecord,
    RegisterBrokerRecord,
)
from metadata.replay import replay
from tests.metadata.autopilot.cluster import AutopilotCluster


def broken(image: MetadataImage, *records: MetadataRecord) -> list[str]:
    return [each.invariant for each in violations(image, records, replay(image, records, image.next_offset))]


@pytest.fixture
def image() -> MetadataImage:
    """Two partitions on the brokers 1 to 4: 1 leads, 2 is in sync, 3 lags, and 4 is fenced."""
    cluster = AutopilotCluster(1, 2, 3, 4)
    cluster.topic("t", 2, 4)
    cluster.fence(4)
    records = change(cluster.image, replicas=(1, 2, 3, 4), isr=(1, 2), leader=1)
    return replay(cluster.image, records, cluster.image.next_offset)


def change(image: MetadataImage, **fields: Any) -> list[MetadataRecord]:
    topic_id = image.topics.by_name["t"].topic_id
    return gathered(PartitionChangeRecord(number, topic_id, **fields) for number in (0, 1))


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ({"isr": (2,)}, "the leader is in sync"),
        ({"replicas": (1, 3)}, "distinct replicas"),
        ({"eligible_leader_replicas": (2,)}, "distinct replicas"),
        ({"isr": (3,), "leader": 3}, "marked as unclean"),
        ({"isr": (1, 2, 4)}, "active broker"),
        ({"isr": (1, 2, 3), "offline_replicas": (3,)}, "online replica"),
        ({"eligible_leader_replicas": (3,)}, "only if it was in sync"),
    ],
)
def test_a_wrong_change_of_a_partition_is_found(
    image: MetadataImage, fields: dict[str, Any], words: str
) -> None:
    assert words in broken(image, *change(image, **fields))[0]


def test_legal_elections_pass(image: MetadataImage) -> None:
    unclean = change(image, isr=(3,), leader=3, leader_recovery_state=LeaderRecoveryState.RECOVERING)
    assert not broken(image, *unclean)
    assert not broken(image, *change(image, replicas=(3, 2), isr=(3, 2), leader=3))
    assert not broken(image, *change(image, isr=(1, 2, 3)), *change(image, leader=3))


def test_a_wrong_stored_state_stops_no_controller(image: MetadataImage) -> None:
    stored = replay(image, change(image, eligible_leader_replicas=(2,)), image.next_offset)
    assert not broken(stored, *change(stored, isr=(1, 2, 3)))


def test_no_counter_falls(image: MetadataImage) -> None:
    broker = image.brokers[2]
    image = replay(
        image, [ProducerIdsRecord(2, broker.epoch, 2000), LeaderEpochFloorRecord(9)], image.next_offset
    )
    older = RegisterBrokerRecord(
        broker_id=2,
        incarnation_id=broker.incarnation,
        broker_epoch=broker.epoch - 1,
        end_points=broker.endpoints,
        node_endpoint=broker.node_endpoint,
    )
    assert len(broken(image, ProducerIdsRecord(2, broker.epoch, 1000), LeaderEpochFloorRecord(8), older)) == 3
