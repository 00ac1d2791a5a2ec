"""A reader's memory does not depend on the compression ratio."""

import asyncio
import tracemalloc
import uuid
from collections.abc import Iterator
from itertools import repeat

import pytest

import kraft
from kraft.client.consumer import Consumer, ConsumerOptions
from tests.waiting import PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("backlog")]

MIB = 1024 * 1024
PARTITIONS = 24
COUNT = 80
SIZE = 100_000


@pytest.fixture(
    scope="module",
    params=[MIB // 4, pytest.param(4 * MIB, marks=pytest.mark.long)],
    ids=["usual batches", "huge batches"],
)
def backlog(request: pytest.FixtureRequest, kraft_bootstrap: str) -> Iterator[tuple[str, int]]:
    """A topic with 192 MB in a few hundred kilobytes, and the size of its batches."""
    settings = {"compression_type": "zstd", "batch_size": request.param, "linger_ms": 60_000}
    with kraft.sync.connect(kraft_bootstrap, **settings) as k:
        topic = k.topic(f"backlog-{uuid.uuid4().hex}")
        topic.create(partitions=PARTITIONS)
        for partition in range(PARTITIONS):
            topic.send_many(repeat(bytes(SIZE), COUNT), partition=partition)
        yield topic.name, request.param
        topic.delete()


@pytest.mark.parametrize("way", ["loop", "handle"])
async def test_a_compressed_backlog_stays_within_the_limit(
    kraft_bootstrap: str, backlog: tuple[str, int], way: str
) -> None:
    name, batch_size = backlog
    partitions = set()
    has_all = asyncio.Event()

    async def hang(record: kraft.Record) -> None:
        partitions.add(record.partition)
        if len(partitions) == PARTITIONS:
            has_all.set()
        await has_all.wait()

    async with (
        asyncio.timeout(3 * PATIENCE),
        kraft.connect(kraft_bootstrap, buffer_memory=MIB) as k,
        k.topic(name).read(max_poll_records=20, drain_timeout_ms=0) as records,
    ):
        tracemalloc.start()
        try:
            if way == "handle":
                async with records.handle_in_background(hang, concurrency=1000):
                    await has_all.wait()
            while len(partitions) < PARTITIONS:
                partitions.add((await anext(records)).partition)
            peak = tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()
    taken = PARTITIONS * 1.2 * MIB if way == "handle" else 20 * SIZE
    assert peak < 64 * MIB + 4 * batch_size + taken


async def test_no_record_is_lost_or_repeated_when_memory_is_short(
    kraft_bootstrap: str, backlog: tuple[str, int]
) -> None:
    partitions = [kraft.TopicPartition(backlog[0], index) for index in range(3)]
    offsets: dict[kraft.TopicPartition, list[int]] = {each: [] for each in partitions}
    options = ConsumerOptions(buffer_bytes=SIZE, lazy=True, max_wait=0.02)
    async with (
        asyncio.timeout(PATIENCE),
        kraft.connect(kraft_bootstrap) as k,
        Consumer(k.runtime.cluster, options) as consumer,
    ):
        consumer.assign(dict.fromkeys(partitions, 0))
        while unread := [each for each in partitions if len(offsets[each]) < COUNT]:
            for fetched in await consumer.poll(max_records=15):
                offsets[fetched.partition] += [each.offset for each in fetched.records]
                consumer.fetcher.hold({fetched.partition} if len(unread) > 1 else set())
    assert list(offsets.values()) == [list(range(COUNT))] * 3
