"""A client's timers, tasks and requests do not grow with the partitions."""

import asyncio
from collections import Counter

import pytest

import kraft
from kafkawire.apis import ApiKey
from kraft.client.connections import Connection
from kraft.client.consuming.fetcher import Fetcher
from kraft.client.producing.lanes import ProducerOptions
from kraft.client.transactions import TransactionalProducer, TransactionOptions
from kraft.sync.loop_thread import LoopThread
from tests.waiting import until

PARTITIONS = 60
KEYS = [b"%d" % number for number in range(600)]
FEW = 6
"""A bound for what does not grow with the partitions."""


@pytest.fixture
def counts(monkeypatch: pytest.MonkeyPatch) -> Counter:
    """The requests by their API, and the calls of some functions by their names."""
    counted = Counter()

    def count(owner: type, name: str, label=None) -> None:
        original = getattr(owner, name)

        def counting(*args, **kwargs):
            counted[label(*args) if label else name] += 1
            return original(*args, **kwargs)

        monkeypatch.setattr(owner, name, counting)

    count(Connection, "_send", lambda _, key, *__: key)
    count(Fetcher, "start")
    count(LoopThread, "call")
    return counted


@pytest.fixture
async def wide(bootstrap: str, name: str):
    async with kraft.connect(bootstrap, linger_ms=60_000) as k:
        topic = k.topic(name)
        await topic.create(partitions=PARTITIONS)
        await topic.send_many(KEYS, key=lambda key: key)  # every partition has its leader
        yield topic


@pytest.mark.parametrize("way", ["send_soon", "send_many", "send"])
async def test_all_batches_for_a_broker_share_a_request(wide, counts, way: str) -> None:
    tasks = len(asyncio.all_tasks())
    assert tasks < PARTITIONS / 2
    counts.clear()
    if way == "send_many":
        await wide.send_many(KEYS, key=lambda key: key)
    elif way == "send":
        await asyncio.gather(*(wide.send(key, key=key) for key in KEYS))
    else:
        for key in KEYS:
            await wide.send_soon(key, key=key)
        await wide.runtime.sender.flush()
    assert 0 < counts[ApiKey.PRODUCE] <= FEW
    assert sorted(await wide.values()) == sorted(KEYS * 2)


async def test_a_request_keeps_to_its_size_and_each_partition_to_its_order(bootstrap, wide, counts) -> None:
    values = [b"%4d" % number + bytes(100) for number in range(600)]
    async with kraft.connect(bootstrap, linger_ms=60_000, max_request_size=10_000, batch_size=500) as k:
        counts.clear()
        await k.topic(wide.name).send_many(values, key=lambda value: value[3:4] + value[2:3])
    assert counts[ApiKey.PRODUCE] >= sum(map(len, values)) / 10_000
    by_partition = {}
    async for record in wide.read(until_end=True):
        if record.value in values:
            by_partition.setdefault(record.partition, []).append(record.value)
    assert sum(map(len, by_partition.values())) == len(values)
    assert all(each == sorted(each) for each in by_partition.values())


@pytest.mark.parametrize("version", [1, 2])
async def test_a_transaction_adds_and_writes_its_partitions_together(wide, counts, version: int) -> None:
    options = ProducerOptions(linger=60), TransactionOptions(version=version)
    async with TransactionalProducer(wide.runtime.cluster, wide.name, *options) as producer:
        await producer.init()
        counts.clear()
        producer.begin()
        for key in KEYS:
            await producer.send(wide.name, key, key=key)
        await producer.commit()
    assert max(counts[ApiKey.PRODUCE], counts[ApiKey.ADD_PARTITIONS_TO_TXN]) <= FEW
    await until(wide.values, lambda values: len(values) == 2 * len(KEYS))


async def test_a_blocking_sender_begins_batches_without_the_event_loop(bootstrap, wide, counts) -> None:
    def send() -> None:
        with kraft.sync.connect(bootstrap, linger_ms=60_000) as k:
            topic = k.topic(wide.name)
            topic.send_soon(b"", key=b"")
            topic._prepared[1]._turn_ends_ms = 2**62  # the machine's pauses must not count
            counts.clear()
            for key in KEYS:
                topic.send_soon(key, key=key)
            assert counts["call"] == 0

    await asyncio.to_thread(send)
    assert len(await wide.values()) == 2 * len(KEYS) + 1


async def test_a_group_validates_its_positions_together(wide, counts) -> None:
    for expected in (len(KEYS), 0):
        counts.clear()
        async with wide.read(group=wide.name, until_end=True, max_poll_records=1) as records:
            assert len([each async for each in records]) == expected
        assert counts["start"] < len(KEYS) / 2
    await wide.send_many(KEYS, key=lambda key: key)
    counts.clear()
    async with wide.read(group=wide.name, until_end=True) as records:
        assert len([each async for each in records]) == len(KEYS)
    assert 0 < counts[ApiKey.OFFSET_FOR_LEADER_EPOCH] <= FEW
