"""A reset removes everything that a test left, and the pool replaces a cluster that cannot be reset."""

import contextlib

import pytest
from confluent_kafka import OFFSET_INVALID, Consumer, KafkaException, Producer, TopicPartition

from kafkawire.apis import ApiKey
from kafkawire.protocol.groups.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from kafkawire.protocol.groups.join_group import JoinGroupRequest
from kafkawire.protocol.groups.list_groups import ListGroupsRequest
from kraft.client.admin import Admin
from kraft.client.coordinators import Coordinator, CoordinatorType, top_error
from kraft.testing import Cluster, ClusterError
from kraft.testing.real.pool import ClusterPool
from kraft.testing.real.supervisor import DIVIDER

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("kit")]


async def groups(admin: Admin) -> set[str]:
    await admin.cluster.metadata([])
    listed = [
        await admin.cluster.call(broker, ApiKey.LIST_GROUPS, ListGroupsRequest()) for broker in (1, 2, 3)
    ]
    return {group.group_id for each in listed for group in each.groups}


async def test_a_topic_has_a_new_name_and_the_given_shape(kafka: Cluster, admin: Admin) -> None:
    topic = await kafka.topic(partitions=2, replicas=2, config={"unclean.leader.election.enable": True})
    assert type(topic) is str
    assert [len(each.replicas) for each in (await admin.topic(topic)).partitions] == [2, 2]
    assert await admin.topic_configs(topic) == {"unclean.leader.election.enable": "true"}
    kafka.reset()
    assert kafka.topic() != topic


def test_the_logs_set_earlier_tests_apart(kafka: Cluster) -> None:
    kafka.reset()
    kafka.topic()
    assert "partitions.changed" in kafka.logs().partition("broker-3 (running):")[2].partition(DIVIDER)[2]


async def test_groups_whose_members_never_left_are_removed(kafka: Cluster, admin: Admin) -> None:
    classic = JoinGroupRequest(
        group_id="classic",
        group_instance_id="static",
        session_timeout_ms=600_000,
        rebalance_timeout_ms=600_000,
        protocol_type="any",
        protocols=[JoinGroupRequest.JoinGroupRequestProtocol(name="any")],
    )
    modern = ConsumerGroupHeartbeatRequest(
        group_id="modern",
        member_id="member",
        instance_id="static",
        rebalance_timeout_ms=600_000,
        subscribed_topic_names=[kafka.topic()],
        topic_partitions=[],
    )
    for key, request in ((ApiKey.JOIN_GROUP, classic), (ApiKey.CONSUMER_GROUP_HEARTBEAT, modern)):
        await Coordinator(admin.cluster, CoordinatorType.GROUP, request.group_id).ask(
            key, request, top_error, 60
        )
    assert await groups(admin) == {"classic", "modern"}
    kafka.reset()
    assert await groups(admin) == set()
    assert [topic.name for topic in await admin.topics() if not topic.internal] == []


@pytest.mark.long
def test_an_open_transaction_does_not_block_the_next_tests_group(kafka: Cluster) -> None:
    servers = {"bootstrap.servers": kafka.bootstrap_servers}
    producer = Producer({**servers, "transactional.id": "left-open", "transaction.timeout.ms": 600_000})
    with contextlib.closing(Consumer({**servers, "group.id": "billing"})) as consumer:
        producer.init_transactions(60)
        producer.begin_transaction()
        offsets = [TopicPartition(kafka.topic("orders"), 0, 7)]
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), 60)
        kafka.reset()
        assert consumer.committed([TopicPartition(kafka.topic("orders"), 0)], 30)[0].offset == OFFSET_INVALID
    with pytest.raises(KafkaException, match=r"(?i)fenced"):
        producer.commit_transaction(60)


@pytest.mark.long
def test_the_pool_shares_replaces_and_limits_its_clusters() -> None:
    config = {"delete.topic.enable": False}
    with contextlib.closing(ClusterPool(limit=1)) as pool:
        first = pool.take(Cluster(config=config))
        assert pool.take(Cluster(config=config)) is first
        first.topic("undeletable")
        second = pool.take(Cluster(config=config))
        second.topic("undeletable")
        pool.take(Cluster())
        for stopped in (first, second):
            with pytest.raises(ClusterError, match="not running"):
                stopped.topic()
