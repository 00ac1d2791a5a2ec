"""A client notices a new cluster by its cluster id. These brokers give each producer the same id."""

import asyncio

import pytest

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import build_batch, headers
from kraft.client.cluster import ClusterClient
from kraft.client.connections import DisconnectedError
from kraft.client.consumer import Consumer, TopicPartition
from kraft.client.errors import OutcomeUnknownError
from kraft.client.producer import IdempotentProducer
from tests.waiting import until

TOPIC = "t"
FIRST = TopicPartition(TOPIC, 0)


@pytest.fixture
async def cluster(fake):
    async with ClusterClient(fake.bootstrap) as cluster:
        await cluster.refresh([TOPIC])
        yield cluster


async def replace(fake, cluster: ClusterClient) -> None:
    await fake.replace()
    await until(cluster.open_connections, lambda count: count == 0)


def asked(fake, key: ApiKey) -> int:
    return sum(each is key for _, each in fake.requests)


async def test_a_producer_takes_a_new_id_before_its_first_record_in_the_new_cluster(fake, cluster):
    async with IdempotentProducer(cluster) as producer:
        await (await producer.send(TOPIC, b"old", partition=0))
        await replace(fake, cluster)
        assert await (await producer.send(TOPIC, b"new", partition=0)) == 0
    ((_, header),) = headers(fake.partitions[0].batches[0])
    assert header.base_sequence == 0
    assert (asked(fake, ApiKey.INIT_PRODUCER_ID), asked(fake, ApiKey.PRODUCE)) == (2, 2)
    assert (cluster.replacements, cluster.cluster_id) == (1, fake.cluster_id)


async def test_a_batch_that_the_former_cluster_may_have_is_not_sent_again(fake, cluster):
    async with IdempotentProducer(cluster) as producer:
        await (await producer.send(TOPIC, b"stored", partition=0))
        fake.silent.add(1)
        in_doubt = await producer.send(TOPIC, b"in doubt", partition=0)
        await until(lambda: asked(fake, ApiKey.PRODUCE), lambda count: count == 2)
        fake.silent.clear()
        await fake.replace()
        with pytest.raises(OutcomeUnknownError, match="a new cluster has replaced"):
            await in_doubt
        with pytest.raises(KafkaError):
            await producer.flush()
        assert await (await producer.send(TOPIC, b"later", partition=0)) == 0


async def test_a_restart_of_the_same_cluster_keeps_the_producer_id(fake, cluster):
    async with IdempotentProducer(cluster) as producer:
        await (await producer.send(TOPIC, b"before", partition=0))
        await fake.stop()
        await until(cluster.open_connections, lambda count: count == 0)
        await asyncio.gather(*map(fake.start, fake.ports))
        assert await (await producer.send(TOPIC, b"after", partition=0)) == 1
    assert (asked(fake, ApiKey.INIT_PRODUCER_ID), cluster.replacements) == (1, 0)


async def test_an_assigned_offset_does_not_skip_records_of_the_new_cluster(fake, cluster):
    async with Consumer(cluster) as consumer:
        consumer.assign({FIRST: 1})
        await replace(fake, cluster)
        fake.partitions[0].append(build_batch([(0, None, b"a"), (0, None, b"b")], base_sequence=0))
        with pytest.raises(KafkaError) as raised:
            await consumer.poll(60)
        assert raised.value.code is ErrorCode.OFFSET_OUT_OF_RANGE
        consumer.seek(FIRST, 0)
        (fetched,) = await consumer.poll(60)
    assert [record.value for record in fetched.records] == [b"a", b"b"]


async def test_only_a_bootstrap_address_can_lead_to_a_new_cluster(fake):
    async with ClusterClient(f"127.0.0.1:{fake.ports[1]}") as cluster:
        await cluster.refresh([TOPIC])
        await replace(fake, cluster)
        with pytest.raises(DisconnectedError, match="belongs to another cluster"):
            await cluster.connection(2)
        assert cluster.replacements == 0
        await cluster.refresh()
        assert (await cluster.connection(2)).is_open
        assert cluster.replacements == 1
