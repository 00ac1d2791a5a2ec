"""A record costs a reader or a worker the same work, however many idle partitions it has."""

import asyncio
import sys
from collections.abc import AsyncIterator, Awaitable
from itertools import count

import pytest
from msgspec.structs import replace

import kraft
from kafkawire.apis import ApiKey
from kafkawire.fetch import FetchRequest
from kraft.client.connections import Connection
from kraft.client.consumer import Consumer, TopicPartition
from kraft.client.consuming.fetcher import FetchOptions
from tests.waiting import until

MANY = 600
"""More partitions than the lines by which two equal runs differ, through further passes of the event loop."""
SOME = 40
"""Enough partitions for a fetch session."""


async def lines_of(work: Awaitable[None]) -> int:
    """The lines of Python that this thread runs until the work is done."""
    lines = count()
    former = sys.gettrace()

    def trace(*_: object) -> object:
        next(lines)
        return trace

    sys.settrace(trace)
    try:
        await work
    finally:
        sys.settrace(former)
    return next(lines)


async def lines_for_a_record(bootstrap: str, name: str, way: str, partitions: int) -> float:
    arrived = asyncio.Queue()

    async def note(_: object) -> None:
        arrived.put_nowait(None)

    async def read() -> None:
        options = {"group": name} if way in ("group", "handle") else {}
        async with topic.queue(name) if way == "queue" else topic.read(**options) as source:
            if way in ("handle", "queue"):
                await source.handle(note)
            async for each in source.batches() if way == "batches" else source:
                await note(each)

    async def pass_one() -> None:
        await topic.send(b"", partition=0)
        await arrived.get()

    async with kraft.connect(bootstrap) as k:
        topic = k.topic(name)
        await topic.create(partitions=partitions)
        for partition in range(partitions):
            await topic.send_soon(b"", partition=partition)
        reading = asyncio.create_task(read())
        for _ in range(partitions):
            await arrived.get()
        counts = [await lines_of(pass_one()) for _ in range(31)]
        reading.cancel()
        await asyncio.wait([reading])
    return min(counts)  # the longer a record takes, the more heartbeats and commits fall into its count


@pytest.mark.cluster
@pytest.mark.parametrize("way", ["plain", "batches", "group", "handle", "queue"])
async def test_the_work_for_a_record_does_not_grow_with_the_partitions(
    kraft_bootstrap, name, way: str
) -> None:
    few, many = [await lines_for_a_record(kraft_bootstrap, f"{name}-{each}", way, each) for each in (1, MANY)]
    assert many - few < MANY  # any walk over the partitions takes a line for each


@pytest.fixture
def fetches(monkeypatch: pytest.MonkeyPatch) -> list[FetchRequest]:
    sent = []
    send = Connection._send

    def noting(connection: Connection, key: ApiKey, version: int, request: object) -> object:
        if key is ApiKey.FETCH:
            sent.append(request)
        return send(connection, key, version, request)

    monkeypatch.setattr(Connection, "_send", noting)
    return sent


@pytest.fixture
async def steady(bootstrap, name, fetches) -> AsyncIterator[tuple[kraft.Topic, Consumer]]:
    """A topic with one record in each partition, and a consumer that has read them and has a session."""
    async with kraft.connect(bootstrap) as k:
        topic = k.topic(name)
        await topic.create(partitions=SOME)
        await asyncio.gather(*(topic.send(b"first", partition=each) for each in range(SOME)))
        async with Consumer(topic.runtime.cluster, FetchOptions(max_wait=0.02)) as consumer:
            consumer.assign({TopicPartition(name, each): 0 for each in range(SOME)})
            await until(consumer.poll, lambda _: set(consumer.positions.values()) == {1})
            await until_resting(consumer, fetches)
            yield topic, consumer


async def until_resting(consumer: Consumer, fetches: list[FetchRequest]) -> None:
    fetches.clear()
    await until(
        consumer.poll, lambda _: any(each.session_epoch > 0 and not each.partitions for each in fetches)
    )


async def next_values(consumer: Consumer) -> list[bytes]:
    return [record.value for run in await until(consumer.poll, bool) for record in run.records]


@pytest.mark.parametrize("mishap", ["wrong epoch", "closed connection"])
async def test_a_lost_session_is_replaced(steady, fetches, mishap: str) -> None:
    topic, consumer = steady
    fetches.clear()
    for session in consumer.fetcher._fetches.values():
        if mishap == "closed connection":
            session.connection.close()
        else:
            session._epoch += 1
    await topic.send(b"second", partition=7)
    assert await next_values(consumer) == [b"second"]
    await until(consumer.poll, lambda _: any(each.session_epoch == 0 for each in fetches))
    await until_resting(consumer, fetches)


async def test_a_resting_partition_obeys_a_seek(steady) -> None:
    topic, consumer = steady
    consumer.seek(TopicPartition(topic.name, 7), 0)
    assert await next_values(consumer) == [b"first"]


async def test_a_paused_partition_leaves_the_session_and_returns(steady, fetches) -> None:
    topic, consumer = steady
    paused = TopicPartition(topic.name, 7)
    consumer.fetcher.paused.add(paused)
    await until(consumer.poll, lambda _: any(each.forgotten == [paused] for each in fetches))
    await topic.send(b"paused", partition=7)
    await topic.send(b"other", partition=8)
    assert await next_values(consumer) == [b"other"]
    consumer.fetcher.resume([paused])
    assert await next_values(consumer) == [b"paused"]


async def test_resting_partitions_notice_a_recreated_topic(steady, fetches) -> None:
    topic, consumer = steady
    known = consumer.cluster.topics
    consumer.fetcher.add(consumer.fetcher.exact_positions, {topic.name: known[topic.name].topic_id})
    await until_resting(consumer, fetches)
    known[topic.name] = replace(known[topic.name], topic_id=b"another topic id")
    consumer.fetcher.start()
    assert len(consumer.fetcher.recreated) == SOME
