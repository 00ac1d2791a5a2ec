"""Clients keep their records and continue after failures and changes of the cluster."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Any

import pytest

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import build_batch
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.client.connections import DisconnectedError
from kraft.client.consumer import Consumer, TopicPartition
from kraft.client.producer import IdempotentProducer
from kraft.client.producing.lanes import ProducerOptions

TOPIC = "t"
FIRST = TopicPartition(TOPIC, 0)


@pytest.fixture
async def cluster(fake: Any) -> AsyncIterator[ClusterClient]:
    async with ClusterClient(fake.bootstrap) as cluster:
        await cluster.refresh([TOPIC])
        yield cluster


def batch(offset: int, *values: bytes) -> bytes:
    return build_batch([(0, None, value) for value in values], base_offset=offset, leader_epoch=0)


async def next_value(consumer: Consumer) -> bytes | None:
    (fetched,) = await consumer.poll(10, 1)
    return fetched.records[0].value


@pytest.mark.parametrize("error", [ValueError, asyncio.CancelledError])
async def test_exit_by_exception_flushes(
    fake: Any, cluster: ClusterClient, error: type[BaseException]
) -> None:
    with suppress(error):
        async with IdempotentProducer(cluster) as producer:
            await producer.send(TOPIC, b"0", partition=0)
            raise error
    assert fake.partitions[0].end == 1


async def test_exit_flushes_healthy_partitions(fake: Any, cluster: ClusterClient) -> None:
    fake.failures.append(ErrorCode.INVALID_RECORD)
    producer = IdempotentProducer(cluster)
    with pytest.raises(KafkaError):
        await (await producer.send(TOPIC, b"0", partition=0))
    await producer.send(TOPIC, b"1", partition=1)
    with pytest.raises(KafkaError, match="INVALID_RECORD"):
        await producer.__aexit__(None, None, None)
    assert fake.partitions[1].end == 1


async def test_float_timestamp_is_refused(cluster: ClusterClient) -> None:
    timestamp: Any = 1.5
    async with IdempotentProducer(cluster) as producer:
        with pytest.raises(TypeError):
            await producer.send(TOPIC, b"0", timestamp_ms=timestamp)


async def test_timeout_closes_the_connection(fake: Any, cluster: ClusterClient) -> None:
    connection = await cluster.connection(1)
    await cluster.connection(2)
    fake.silent |= {1, 2}
    cluster.options = ClusterOptions(metadata_timeout=0.01)
    with pytest.raises(DisconnectedError):
        await cluster.refresh()
    assert not connection.is_open


async def test_timeout_of_produce_redials(fake: Any, cluster: ClusterClient) -> None:
    async with IdempotentProducer(cluster, ProducerOptions(stall_check=0.1)) as producer:
        await producer.identity()
        cluster.options = ClusterOptions(request_timeout=0.05)
        fake.silent.add(1)
        fake.before = lambda *request: request == (1, ApiKey.API_VERSIONS) and fake.silent.clear()
        assert await asyncio.wait_for(await producer.send(TOPIC, b"0", partition=0), 10) == 0


async def test_admin_has_its_own_connection(fake: Any, cluster: ClusterClient) -> None:
    await Admin(cluster).create_topic("new")
    assert fake.requests.count((1, ApiKey.API_VERSIONS)) == 2


async def test_keyless_records_spread(fake: Any, cluster: ClusterClient) -> None:
    async with IdempotentProducer(cluster) as producer:
        for _ in range(4):
            await (await producer.send(TOPIC, b"0"))
    assert [each.end for each in fake.partitions] == [2, 2]


async def test_old_metadata_are_refreshed(fake: Any, cluster: ClusterClient) -> None:
    fake.partitions *= 2
    cluster.refreshed_at -= 301
    async with IdempotentProducer(cluster) as producer:
        await producer.send(TOPIC, b"0")
    assert len(cluster.topics[TOPIC].partitions) == 4


async def test_poll_yields(cluster: ClusterClient) -> None:
    ran = asyncio.Event()
    async with Consumer(cluster) as consumer:
        asyncio.get_running_loop().call_soon(ran.set)
        await consumer.poll(0)
        assert ran.is_set()


async def test_truncation_discards_buffered_records(fake: Any, cluster: ClusterClient) -> None:
    log = fake.partitions[0]
    log.batches = [batch(0, b"kept", b"lost")]
    log.end = 2
    async with Consumer(cluster) as consumer:
        consumer.assign({FIRST: 0})
        assert await next_value(consumer) == b"kept"
        log.batches = [batch(0, b"kept")]
        log.end = 1
        fake.move(0, leader=2)
        async with IdempotentProducer(cluster) as producer:
            await producer.send(TOPIC, b"new", partition=0)
        assert await next_value(consumer) == b"new"


async def test_deleted_topic_is_logged(cluster: ClusterClient, caplog: pytest.LogCaptureFixture) -> None:
    async with Consumer(cluster) as consumer, asyncio.timeout(10):
        consumer.assign({TopicPartition("gone", 0): 0})
        while "do not exist: gone" not in caplog.text:
            await consumer.poll(0.05)
