"""Batches that wait for their decompression, when the leader changes."""

import asyncio
from collections.abc import AsyncIterator, Callable
from typing import Any

import pytest

from kafkawire.apis import ApiKey
from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode
from kafkawire.records import build_batch
from kraft.client.cluster import ClusterClient
from kraft.client.consumer import EARLIEST, Consumer, ConsumerOptions, TopicPartition
from kraft.client.consuming.offset_lookup import Found
from tests.waiting import until

FIRST = TopicPartition("t", 0)
SECOND = TopicPartition("t", 1)
SIZE = 50_000


@pytest.fixture
async def consumer(fake: Any) -> AsyncIterator[Consumer]:
    """One batch of either partition takes all room for decompressed records, and is buffered for FIRST."""
    for log in fake.partitions:
        batch = build_batch([(0, b"old", bytes(SIZE))], leader_epoch=0, compression=Compression.GZIP)
        log.batches = [batch]
        log.end = 1
    options = ConsumerOptions(buffer_bytes=2 * SIZE, reset=EARLIEST, max_wait=0.02)
    async with (
        asyncio.timeout(60),
        ClusterClient(fake.bootstrap) as cluster,
        Consumer(cluster, options) as made,
    ):
        made.assign({FIRST: 0})
        await fetch_until(made, lambda: made.fetcher._tracked[FIRST].chunks)
        made.fetcher.add({SECOND: Found(0)})
        await fetch_until(made, lambda: made.fetcher._tracked[SECOND].packed)
        yield made


async def fetch_until(consumer: Consumer, condition: Callable[[], object]) -> None:
    while not condition():
        await consumer.poll(0.01, max_records=0)


async def first_key(consumer: Consumer, partition: TopicPartition) -> bytes | None:
    while True:
        for each in await consumer.poll():
            if each.partition == partition:
                return each.records[0].key


async def test_the_packed_batches_of_a_replaced_leader_are_dropped(fake: Any, consumer: Consumer) -> None:
    fake.partitions[1].batches = [build_batch([(0, b"new", b"")], leader_epoch=1)]
    fake.move(1, leader=1)
    await until(consumer.cluster.refresh, lambda _: consumer.cluster.known_leader(*SECOND).epoch != 0)
    consumer.fetcher.start()
    assert not consumer.fetcher._tracked[SECOND].packed
    assert await first_key(consumer, SECOND) == b"new"


async def test_a_held_partition_skips_nothing_during_a_lookup(fake: Any, consumer: Consumer) -> None:
    fetcher = consumer.fetcher
    log = fake.partitions[0]

    def move_and_hold(_: int, key: ApiKey) -> None:
        if key is ApiKey.METADATA and fetcher._tracked[FIRST].asking and not log.epoch:
            fake.move(0, leader=2)
            fetcher.hold({FIRST})
            fetcher.start()

    fake.before = move_and_hold
    fake.failures.append(ErrorCode.OFFSET_OUT_OF_RANGE)
    await fetch_until(consumer, lambda: log.epoch and not fetcher._tracked[FIRST].asking)
    assert fetcher.positions[FIRST] == 0
    fetcher.hold(set())
    assert await first_key(consumer, FIRST) == b"old"
