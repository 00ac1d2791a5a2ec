"""Programs of 20c9c22 that read records, alone and in groups."""

import asyncio

import pytest

from kafkawire.apis import ApiKey
from kafkawire.consumer_protocol import Subscription, read_assignment, write_subscription
from kafkawire.errors import ErrorCode
from kafkawire.messages import response_class
from kafkawire.records import build_batch, records, stamp
from kraft.client.bell import Bell
from kraft.client.cluster import ClusterClient
from kraft.client.consumer import Consumer, ConsumerOptions
from kraft.client.consuming.assignor import PROTOCOL, Assignment, Subscriber, assign_ranges
from kraft.client.consuming.decoding import Decoded, decode
from kraft.client.consuming.fetcher import MAX_CHUNKS, Fetched, Fetcher, FetchOptions
from kraft.client.consuming.membership import (
    NO_GENERATION,
    Fenced,
    GroupMetadata,
    GroupOptions,
    Joining,
    Member,
    Membership,
    Outside,
    Standing,
    Summoned,
    assign,
)
from kraft.client.consuming.offset_lookup import (
    CONSUMER,
    EARLIEST,
    LATEST,
    NO_EPOCH,
    Found,
    OffsetLookup,
    TopicPartition,
)
from kraft.client.errors import TruncatedError
from kraft.client.group_consumer import GroupConsumer, Listener, Partitions, Positions
from kraft.client.producer import IdempotentProducer
from tests.released.running_node import PATIENCE

pytestmark = pytest.mark.cluster


@pytest.fixture
async def partition(cluster: ClusterClient, topic: str) -> TopicPartition:
    """A partition with the values a, b and c, whose timestamps are 1, 2 and 3."""
    async with IdempotentProducer(cluster) as producer:
        for timestamp, value in enumerate((b"a", b"b", b"c"), 1):
            await producer.send(topic, value, partition=0, timestamp_ms=timestamp)
    return TopicPartition(topic=topic, partition=0)


async def test_a_consumer(cluster: ClusterClient, partition: TopicPartition) -> None:
    """`kraft.client.consumer` also exports these four names of other modules."""
    from kraft.client.consumer import EARLIEST, LATEST, Fetched, TopicPartition

    options = ConsumerOptions(stall=PATIENCE)
    async with Consumer(cluster, options) as consumer:
        assert (consumer.cluster, consumer.options) == (cluster, options)
        consumer.assign(await consumer.offsets([partition], EARLIEST))
        assert consumer.positions == {TopicPartition(*partition): 0}
        consumer.seek(partition, 2)
        (fetched,) = await consumer.poll(max_wait=PATIENCE, max_records=1)
        (record,) = fetched.records
        assert (record.offset, record.timestamp, record.key, record.value) == (2, 3, None, b"c")
        assert fetched == Fetched(partition, (record,), 3)
        assert consumer.positions == await consumer.offsets([partition], LATEST)


async def test_a_fetcher(cluster: ClusterClient, partition: TopicPartition) -> None:
    options = FetchOptions(
        max_bytes=1024 * MAX_CHUNKS,
        partition_max_bytes=1024,
        max_wait=0.1,
        stall=PATIENCE,
        committed_only=True,
        reset=EARLIEST,
    )
    bell = Bell()
    fetcher = Fetcher(cluster, options, bell)
    fetcher.assign({partition: Found(offset=1, epoch=NO_EPOCH)})
    fetcher.seek(partition, 99)
    deadline = asyncio.get_running_loop().time() + PATIENCE
    while not (taken := fetcher.take(max_records=1)):
        fetcher.start()
        assert await bell.wait(deadline)
    assert taken == [Fetched(partition=partition, records=taken[0].records, high_watermark=3)]
    assert fetcher.positions == {partition: 1}
    assert fetcher.exact_positions == {partition: Found(1, cluster.known_leader(*partition).epoch)}
    await fetcher.close()


async def test_offsets_by_time_and_epoch(cluster: ClusterClient, partition: TopicPartition) -> None:
    lookup = OffsetLookup(cluster, PATIENCE, committed_only=True)
    found = [(await lookup.by_time([partition], time))[partition] for time in (EARLIEST, 2, LATEST)]
    assert [each.offset for each in found] == [0, 1, 3]
    assert await lookup.epoch_ends({partition: found[1].epoch}) == {partition: found[2]}
    assert CONSUMER == -1


def test_decoding() -> None:
    batch = bytearray(build_batch([(1, None, b"a"), (2, None, b"b")]))
    stamp(batch, 0, 10, 4)
    decoded = decode(memoryview(batch), 11, None, committed_only=False)
    assert decoded == Decoded(records=list(records(batch, 0))[1:], next_offset=12, epochs=[(10, 4)])
    assert (decoded.after(10), decoded.end) == (Found(11, 4), Found(12, 4))


def test_a_truncation_is_an_offset_out_of_range() -> None:
    error = TruncatedError("orders-0 at 9", 5)
    assert (error.code, error.diverging_offset) == (ErrorCode.OFFSET_OUT_OF_RANGE, 5)


async def test_a_group_consumer(cluster: ClusterClient, topic: str, partition: TopicPartition) -> None:
    options = GroupOptions(
        group_id=topic,
        instance_id="worker",
        session_timeout=PATIENCE,
        rebalance_timeout=PATIENCE,
        heartbeat_interval=3.0,
        metadata_max_age=PATIENCE,
        commit_timeout=PATIENCE,
        reset=EARLIEST,
    )
    notified = []
    listener: Listener = notified.append
    consumer = GroupConsumer(
        cluster, [topic], options, FetchOptions(), on_assigned=listener, on_revoked=listener
    )
    (fetched,) = await consumer.poll(PATIENCE, max_records=1)
    assert [each.value for each in fetched.records] == [b"a"]
    both = Partitions([partition, TopicPartition(topic, 1)])
    assert (consumer.cluster, consumer.options, consumer.assignment) == (cluster, options, both)
    assert consumer.group_metadata.instance_id == "worker"
    consumer.seek(partition, 2)
    await consumer.commit(consumer.positions)
    assert await consumer.committed([partition]) == Positions({partition: Found(2)})
    await consumer.close(leave=True)
    assert notified == [both, both]


async def test_the_standings_of_a_member(cluster: ClusterClient, topic: str) -> None:
    membership = Membership(cluster, GroupOptions(topic), [topic], Bell())
    assert isinstance(membership.standing, Standing)
    assert membership.standing == Outside(member_id="")
    assert membership.metadata == GroupMetadata(group_id=topic, generation=NO_GENERATION, instance_id=None)
    membership.polled_at = asyncio.get_running_loop().time()
    membership.set_out()
    assert membership.standing == Joining(member_id="")
    assert await membership.join() == ((topic, 0), (topic, 1))
    membership.look_at_topics()
    member = Member(member_id=membership.metadata.member_id, generation=1, led={topic: 2})
    assert membership.standing == member
    membership.refused(ErrorCode.REBALANCE_IN_PROGRESS)
    assert membership.standing == Summoned(member=member)
    membership.refused(ErrorCode.FENCED_INSTANCE_ID)
    assert membership.standing == Fenced(error=membership.standing.error)
    await membership.close(leave=False)
    assert membership.coordinator.connected() is None


def test_the_range_assignor() -> None:
    subscribers = [Subscriber(member_id=name, instance_id=None, topics=("orders",)) for name in "ab"]
    assert PROTOCOL == "range"
    assert assign_ranges(subscribers, {"orders": 3}) == {"a": Assignment(orders=[0, 1]), "b": {"orders": [2]}}
    joined = response_class(ApiKey.JOIN_GROUP).JoinGroupResponseMember(
        member_id="a", group_instance_id=None, metadata=write_subscription(Subscription(3, ("orders",)))
    )
    assert read_assignment(assign([joined], {"orders": 2})["a"]).owned == (("orders", (0, 1)),)
