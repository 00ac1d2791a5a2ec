"""Programs of 20c9c22 that write records, with and without transactions."""

import functools

import pytest

from kafkawire.apis import ApiKey
from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import records
from kraft.client.cluster import ClusterClient
from kraft.client.consuming.membership import GroupMetadata, GroupOptions
from kraft.client.consuming.offset_lookup import Found, TopicPartition
from kraft.client.coordinators import Coordinator, CoordinatorType, top_error
from kraft.client.errors import AbortableTransactionError, FatalTransactionError, OutcomeUnknownError
from kraft.client.group_consumer import GroupConsumer
from kraft.client.producer import IdempotentProducer
from kraft.client.producing.batches import (
    BATCH_OVERHEAD,
    MAX_RECORDS,
    MAX_SEQUENCE,
    RECORD_OVERHEAD,
    Delivery,
    PendingBatch,
    Producer,
    record_size,
)
from kraft.client.producing.lanes import (
    MAX_IN_FLIGHT,
    Acknowledged,
    Lane,
    LaneContext,
    ProducerOptions,
    closed,
)
from kraft.client.producing.outbox import ClockMs, HeaderList, Outbox, ignore, wall_clock_ms
from kraft.client.producing.partitioning import murmur2, partition_for_key
from kraft.client.producing.transaction_requests import (
    NOBODY,
    add_offsets_request,
    add_partition_error,
    add_partition_request,
    end_request,
    init_request,
    offsets_error,
    offsets_request,
)
from kraft.client.transactions import (
    Broken,
    Dead,
    Open,
    Ready,
    State,
    TransactionalProducer,
    TransactionOptions,
    Uninitialized,
)
from tests.released.running_node import PATIENCE

pytestmark = pytest.mark.cluster

RECORD = (1000, b"key", b"value")
SIZE = record_size(b"key", b"value")


async def test_an_idempotent_producer(cluster: ClusterClient, topic: str) -> None:
    options = ProducerOptions(
        batch_size=1024,
        linger=0.0,
        buffer_size=4096,
        compression=Compression.GZIP,
        delivery_timeout=PATIENCE,
        stall_check=5.0,
    )
    stored = []
    clock: ClockMs = wall_clock_ms
    trace: HeaderList = [("trace", b"1")]
    async with IdempotentProducer(
        cluster, options, on_acknowledged=stored.append, clock_ms=clock
    ) as producer:
        assert (producer.cluster, producer.options) == (cluster, options)
        delivery = await producer.send(topic, b"value", key=b"abc", timestamp_ms=clock(), headers=trace)
        await producer.flush()
        assert (await delivery, (await producer.identity()).epoch) == (0, 0)
    assert (murmur2(b"abc"), partition_for_key(b"abc", 2)) == (479470107, 1)
    assert stored == [Acknowledged(topic=topic, partition=1, base_offset=0, count=1)]


async def test_a_batch() -> None:
    batch = PendingBatch()
    deliveries = [batch.add(RECORD, SIZE), batch.add(RECORD, SIZE), Delivery(batch, 1)]
    assert [each.begins_batch for each in deliveries] == [True, False, False]
    assert (batch.records, batch.attempts) == ([RECORD, RECORD], 0)
    assert batch.size == BATCH_OVERHEAD + 2 * (RECORD_OVERHEAD + len(b"keyvalue"))
    assert (batch.fits(SIZE, MAX_RECORDS * SIZE), batch.fits(SIZE, batch.size)) == (True, False)
    assert (
        batch.encode(Producer(producer_id=5, epoch=1), MAX_SEQUENCE, Compression.NONE, transactional=False)
        == 1
    )
    assert [each.value for each in records(batch.encoded, 0)] == [b"value", b"value"]
    batch.fail(OutcomeUnknownError(ErrorCode.REQUEST_TIMED_OUT, "no reply"))
    assert (batch.acknowledged.done(), deliveries[0].done) == (True, True)
    with pytest.raises(OutcomeUnknownError):
        await deliveries[2]


async def test_a_lane(cluster: ClusterClient, topic: str) -> None:
    stored = []
    released = []
    failures = []
    async with IdempotentProducer(cluster) as producer:
        context = LaneContext(
            cluster=cluster,
            options=ProducerOptions(batch_size=1),
            identity=producer.identity,
            acknowledged=stored.append,
            released=released.append,
            failed=failures.append,
            transactional_id=None,
            newest=11,
        )
        lane = Lane(context, topic, 1)
        deliveries = [lane.add(RECORD, SIZE) for _ in range(MAX_IN_FLIGHT)]
        assert (lane.batch_is_full, lane.is_empty) == (True, False)
        lane.hurry()
        await lane.drained()
        assert [await each for each in deliveries] == list(range(MAX_IN_FLIGHT))
        assert stored[0] == Acknowledged(lane.topic, lane.partition, 0, 1)
        assert (len(released), failures) == (MAX_IN_FLIGHT, [])
        late = lane.add(RECORD, SIZE)
        await lane.abandon(closed(), 0.0)
    with pytest.raises(KafkaError, match="closed"):
        await late


async def test_a_transaction_from_single_requests(cluster: ClusterClient, topic: str) -> None:
    async def identity() -> Producer:
        return producer

    coordinator = Coordinator(cluster, CoordinatorType.TRANSACTION, topic)
    ask = functools.partial(coordinator.ask, timeout=PATIENCE)
    response = await ask(ApiKey.INIT_PRODUCER_ID, init_request(topic, 600.0, NOBODY), top_error)
    producer = Producer(response.producer_id, response.producer_epoch)
    outbox = Outbox(cluster, ProducerOptions(), identity, ignore, ignore, wall_clock_ms)
    outbox.write_transactions(topic, 11)
    partition = TopicPartition(topic, await outbox.partition_for(topic, b"key"))
    await ask(
        ApiKey.ADD_PARTITIONS_TO_TXN, add_partition_request(topic, producer, partition), add_partition_error
    )
    delivery = await outbox.add(*partition, b"key", b"value")
    await outbox.flush()
    assert (await delivery, outbox.is_empty) == (0, True)

    group = Coordinator(cluster, CoordinatorType.GROUP, topic)
    await group.connection()
    await ask(ApiKey.ADD_OFFSETS_TO_TXN, add_offsets_request(topic, producer, topic), top_error)
    request = offsets_request(topic, producer, GroupMetadata(topic), {partition: Found(1)})
    await group.ask(ApiKey.TXN_OFFSET_COMMIT, request, offsets_error, PATIENCE, newest=4)
    await ask(ApiKey.END_TXN, end_request(topic, producer, commit=True), top_error, newest=4)
    await outbox.abandon(closed(), 0.0)
    await outbox.close()
    async with GroupConsumer(cluster, [topic], GroupOptions(topic)) as consumer:
        assert await consumer.committed([partition]) == {partition: Found(1)}


async def test_the_states_of_a_transactional_producer(cluster: ClusterClient, topic: str) -> None:
    options = TransactionOptions(timeout=600.0, step_timeout=PATIENCE, version=2)
    offsets = {TopicPartition(topic, 0): 1}
    async with TransactionalProducer(cluster, topic, ProducerOptions(), options) as producer:
        assert isinstance(producer.state, State)
        assert producer.state == Uninitialized()
        await producer.init()
        producer.begin()
        assert producer.state == Open()
        delivery = await producer.send(topic, b"committed", partition=0)
        await producer.send_offsets(offsets, GroupMetadata(topic))
        await producer.commit()
        assert (await delivery, producer.state) == (0, Ready())

        producer.begin()
        with pytest.raises(AbortableTransactionError) as refused:
            await producer.send_offsets(offsets, GroupMetadata(topic, 9, "stranger"))
        assert producer.state == Broken(error=refused.value.__cause__)
        await producer.abort()

        producer.begin()
        await (await producer.send(topic, b"fenced", partition=0))
        same = (producer.cluster, producer.transactional_id, producer.options, producer.transactions)
        async with TransactionalProducer(*same) as successor:
            await successor.init()
        with pytest.raises(FatalTransactionError) as fenced:
            await producer.commit()
        assert producer.state == Dead(error=fenced.value.__cause__)
