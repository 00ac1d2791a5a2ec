"""DescribeTopicPartitions describes a partition as the client's listener sees it."""

from uuid import UUID

import pytest

from kraft.server.broker.handlers.topics.describe_topic_partitions import describe_partition
from metadata.image import BrokerImage, BrokerState, MetadataImage, PartitionImage
from metadata.records import Endpoint, PeerEndpoint


def broker(broker_id: int, *listeners: str) -> BrokerImage:
    endpoints = tuple(Endpoint(listener, "host", 9092) for listener in listeners)
    return BrokerImage(
        broker_id, 0, UUID(int=0), endpoints, PeerEndpoint("host", 1), None, BrokerState.ACTIVE
    )


@pytest.mark.parametrize(("listener", "leader", "offline"), [("INSIDE", 2, [3]), ("OUTSIDE", -1, [2, 3])])
def test_a_broker_without_the_listener_is_offline(listener: str, leader: int, offline: list[int]) -> None:
    image = MetadataImage(brokers={1: broker(1, "INSIDE", "OUTSIDE"), 2: broker(2, "INSIDE")})
    described = describe_partition(image, listener, 0, PartitionImage((1, 2, 3), (1, 2), 2, 5, 9))
    assert (described.leader_id, described.offline_replicas) == (leader, offline)
