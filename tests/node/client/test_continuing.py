"""Clients of a real node continue after failed batches, cancelled polls and late topics."""

import asyncio
from typing import Any

import pytest
from msgspec.structs import replace

from kafkawire.errors import KafkaError
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.client.consuming.fetcher import FetchOptions
from kraft.client.consuming.membership import GroupOptions
from kraft.client.consuming.offset_lookup import EARLIEST, TopicPartition
from kraft.client.coordinators import Coordinator, CoordinatorType
from kraft.client.group_consumer import GroupConsumer, Partitions
from kraft.client.producer import IdempotentProducer
from kraft.client.transactions import TransactionalProducer, TransactionOptions


async def write(cluster: ClusterClient, topic: str) -> None:
    async with IdempotentProducer(cluster) as producer:
        await producer.send(topic, b"0", partition=0)


async def test_partition_resumes_after_a_failure(cluster: ClusterClient, make_topic: Any) -> None:
    topic = await make_topic()
    async with IdempotentProducer(cluster) as producer:
        await (await producer.send(topic, b"0"))
        await producer.send(topic, bytes(1_100_000))
        with pytest.raises(KafkaError, match="MESSAGE_TOO_LARGE"):
            await producer.flush()
        assert await (await producer.send(topic, b"1")) == 1


async def test_abort_keeps_sequence_numbers(cluster: ClusterClient, make_topic: Any) -> None:
    topic = await make_topic()
    async with TransactionalProducer(cluster, topic, None, TransactionOptions(version=1)) as producer:
        await producer.init()
        for offset in (0, 2):
            producer.begin()
            assert await (await producer.send(topic, b"0")) == offset
            await producer.abort()


async def test_callback_survives_a_cancelled_poll(cluster: ClusterClient, make_topic: Any) -> None:
    topic = await make_topic()
    await write(cluster, topic)
    cancelled = asyncio.Event()

    async def commit(_: Partitions) -> None:
        polling.cancel()
        await cancelled.wait()
        await first.commit()

    options = GroupOptions(topic, heartbeat_interval=0.05, reset=EARLIEST)
    async with GroupConsumer(cluster, [topic], options) as second:
        async with GroupConsumer(cluster, [topic], options, on_revoked=commit) as first:
            assert await first.poll(10)
            polling = asyncio.create_task(first.poll(10))
            await second.poll(0)
            await asyncio.wait([polling])
            cancelled.set()
        assert await second.committed([TopicPartition(topic, 0)])


async def test_long_poll_keeps_the_membership(cluster: ClusterClient, make_topic: Any) -> None:
    topic = await make_topic()
    revoked: list[Partitions] = []
    options = GroupOptions(topic, heartbeat_interval=0.05, rebalance_timeout=0.5)
    async with GroupConsumer(cluster, [topic], options, on_revoked=revoked.append) as consumer:
        await consumer.poll(0.9)
        assert not revoked


async def test_late_topic_is_read_from_its_start(cluster: ClusterClient, real_node: str) -> None:
    async with GroupConsumer(cluster, ["late"], GroupOptions("late")) as consumer:
        while not consumer.group_metadata.member_id:
            await consumer.poll(0.05)
        async with ClusterClient(real_node) as other:
            await Admin(other).create_topic("late", partitions=1, replication_factor=1)
            await write(other, "late")
        assert await consumer.poll(10)


async def test_leaderless_partition_blocks_no_other(cluster: ClusterClient, make_topic: Any) -> None:
    topic = await make_topic(2)
    await write(cluster, topic)
    known = cluster.topics[topic]
    offline = replace(known.partitions[1], leader=-1, leader_epoch=9)  # the cache keeps the highest epoch
    cluster.topics[topic] = replace(known, partitions=(known.partitions[0], offline))
    options = GroupOptions(topic, reset=EARLIEST)
    async with GroupConsumer(cluster, [topic], options, FetchOptions(stall=0.3)) as consumer:
        assert await consumer.poll(10)
        assert consumer.positions == {(topic, 0): 1}
        cluster.topics[topic] = known
        while len(consumer.positions) < 2:
            await consumer.poll(0.05)


async def test_coordinator_address_is_updated(cluster: ClusterClient) -> None:
    await cluster.refresh()
    (broker,) = cluster.brokers.values()
    async with await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0) as old:
        cluster.brokers[broker.node_id] = broker._replace(port=old.sockets[0].getsockname()[1])
        await asyncio.wait_for(Coordinator(cluster, CoordinatorType.GROUP, "moved").connection(), 10)
    assert cluster.brokers[broker.node_id] == broker
