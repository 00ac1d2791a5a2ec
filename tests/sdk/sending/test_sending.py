"""Records arrive once and in order, and each failure reaches its own sender once."""

import asyncio
import re
from collections.abc import AsyncIterator
from datetime import UTC, datetime
from typing import Any

import pytest

import kraft
from kraft.client.producing.partitioning import partition_for_key
from kraft.client.transactions import TransactionalProducer
from tests.sdk.sending.stored import stored, stored_values
from tests.waiting import until

VALUES = [b"%050d" % number for number in range(3000)]
SMALL = {"max.message.bytes": 5000}


@pytest.fixture
async def k(bootstrap: str) -> AsyncIterator[kraft.Client]:
    async with kraft.connect(bootstrap, batch_size=20_000) as client:
        yield client


async def test_all_parts_of_a_record_arrive(k: kraft.Client, bootstrap: str, name: str) -> None:
    topic = k.topic(name, value=kraft.optional(str), key=int)
    await topic.create(config={"retention.ms": -1})
    moment = datetime(2020, 1, 1, 0, 0, 0, 1000, UTC)
    assert await topic.send("ä", key=1, headers={"a": "b", "c": None}, timestamp=moment) == (name, 0, 0)
    await topic.send_soon(None, headers=[("a", b"1"), ("a", b"2")], timestamp=5)
    assert (
        await topic.send_many(["", None], key=lambda value: 0 if value == "" else None, headers={"m": ""})
        == 2
    )
    (records,) = await stored(bootstrap, name, 4)
    assert [(each.key, each.value, list(each.headers)) for each in records] == [
        ((1).to_bytes(8), "ä".encode(), [("a", b"b"), ("c", None)]),
        (None, None, [("a", b"1"), ("a", b"2")]),
        (bytes(8), b"", [("m", b"")]),
        (None, None, [("m", b"")]),
    ]
    assert [each.timestamp for each in records[:2]] == [1_577_836_800_001, 5]


@pytest.mark.parametrize("keyed", [False, True])
@pytest.mark.parametrize("way", ["send", "send_soon", "send_many"])
async def test_records_spread_and_keep_their_order(
    k: kraft.Client, bootstrap: str, name: str, way: str, keyed: bool
) -> None:
    await k.topic(name).create(partitions=3)
    values = VALUES[:1000]
    async with kraft.connect(bootstrap, batch_size=5000, compression_type="lz4") as fresh:
        topic = fresh.topic(name)
        if way == "send_many":
            await topic.send_many(iter(values), key=bytes if keyed else None)
        elif way == "send":
            await asyncio.gather(*(topic.send(each, key=each if keyed else None) for each in values))
        else:
            for each in values:
                await topic.send_soon(each, key=each if keyed else None)
    partitions = [[each.value for each in records] for records in await stored(bootstrap, name, 1000)]
    assert sorted(each for found in partitions for each in found) == values
    for index, found in enumerate(partitions):
        assert found
        assert found == sorted(found)
        assert not keyed or {partition_for_key(each, 3) for each in found} == {index}


async def test_later_tasks_do_not_overtake_during_the_first_lookup(
    k: kraft.Client, bootstrap: str, name: str
) -> None:
    await k.topic(name).create()
    async with kraft.connect(bootstrap) as fresh:
        sends = [asyncio.create_task(fresh.topic(name).send(b""))]
        while not sends[0].done():
            sends.append(asyncio.create_task(fresh.topic(name).send(b"")))
            await asyncio.sleep(0)
        assert [(await each).offset for each in sends] == list(range(len(sends)))


async def test_only_send_soon_lingers(bootstrap: str, name: str) -> None:
    async with kraft.connect(bootstrap, linger_ms=3_600_000, buffer_memory=1000) as k, asyncio.timeout(30):
        topic = k.topic(name)
        await topic.create()
        await topic.send(b"")
        await topic.send_many([b""])
        for each in VALUES[:50]:
            await topic.send_soon(each)
        await k.flush()
        assert len(await stored_values(bootstrap, name, 52)) == 52


async def test_oversized_batches_are_split(k: kraft.Client, bootstrap: str, name: str) -> None:
    topic = k.topic(name)
    await topic.create(config=SMALL)
    sent = await asyncio.gather(*map(topic.send, VALUES[:1000]))
    assert [each.offset for each in sent] == list(range(1000))
    await topic.send_many(VALUES[1000:])
    assert await stored_values(bootstrap, name, 3000) == VALUES


async def test_oversized_batches_of_a_transaction_are_split(
    k: kraft.Client, bootstrap: str, name: str
) -> None:
    await k.topic(name).create(config=SMALL)
    async with TransactionalProducer(k.runtime.cluster, name) as producer:
        await producer.init()
        producer.begin()
        deliveries = [await producer.send(name, each) for each in VALUES[:500]]
        await producer.commit()
    assert [await each for each in deliveries if each.done] == list(range(500))
    assert await stored_values(bootstrap, name, 500) == VALUES[:500]


async def test_a_record_too_large_fails_alone(k: kraft.Client, bootstrap: str, name: str) -> None:
    topic = k.topic(name)
    await topic.create(config=SMALL)
    await topic.send(VALUES[0])
    await topic.send_soon(VALUES[1])
    values = [*VALUES[2:300], bytes(6000), *VALUES[300:1000]]
    results = await asyncio.gather(*map(topic.send, values), return_exceptions=True)
    with pytest.raises(kraft.RecordTooLargeError, match=r"raise the topic's max\.message\.bytes"):
        raise results.pop(298)
    assert [each.offset for each in results] == list(range(2, 1000))
    with pytest.raises(kraft.RecordTooLargeError):
        await topic.send_many([bytes(6000)])
    await k.flush()
    assert await stored_values(bootstrap, name, 1000) == VALUES[:1000]


@pytest.mark.parametrize("call", ["send_soon", "flush", "close"])
async def test_a_failure_of_send_soon_is_raised_once(k: kraft.Client, name: str, call: str) -> None:
    topic = k.topic(name)
    await topic.create(config=SMALL)
    await topic.send(b"")
    await topic.send_soon(bytes(6000))
    assert (await topic.send(b"")).offset == 1
    with pytest.raises(kraft.RecordTooLargeError, match="1 of the earlier records of send_soon failed"):
        await (topic.send_soon(b"") if call == "send_soon" else getattr(k, call)())


async def test_a_partition_works_after_an_invalid_record(k: kraft.Client, name: str) -> None:
    topic = k.topic(name)
    await topic.create(config={"cleanup.policy": "compact"})
    with pytest.raises(kraft.KafkaError, match="INVALID_RECORD"):
        await topic.send(b"")
    assert (await topic.send(b"", key="k")).offset == 0


async def test_a_recreated_topic_takes_records(k: kraft.Client, bootstrap: str, name: str) -> None:
    topic = k.topic(name)
    await topic.create()
    await topic.send(b"old")
    await topic.delete()
    async with kraft.connect(bootstrap) as other:
        # A broker that lags would append to the old log.
        await until(other.topics, lambda topics: name not in topics)
    await topic.create(partitions=2)
    await topic.send(b"new", partition=0)
    async with topic.read() as records:
        record = await anext(records)
    assert (record.partition, record.offset, record.value) == (0, 0, b"new")


async def test_a_record_fails_if_its_topic_was_recreated_without_its_partition(
    k: kraft.Client, bootstrap: str, name: str
) -> None:
    topic = k.topic(name)
    await topic.create(partitions=2)
    await topic.send(b"old", partition=1)
    async with kraft.connect(bootstrap) as other:
        await other.topic(name).delete()
        await until(other.topics, lambda topics: name not in topics)
        await other.topic(name).create(partitions=1)
    with pytest.raises(kraft.UnknownTopicError, match="recreated without partition 1"):
        await topic.send(b"new", partition=1)
    assert (await topic.send(b"new", key="k")).partition == 0


async def test_send_many_stops_at_a_wrong_value(k: kraft.Client, name: str) -> None:
    topic = k.topic(name)
    await topic.create()
    with pytest.raises(kraft.SerializationError, match="stopped after 100 values"):
        await topic.send_many([*VALUES[:100], "text", b""])
    assert await topic.send_many([]) == 0
    assert (await topic.send(b"")).offset == 100


async def test_wrong_arguments_are_refused_before_anything_is_sent(bootstrap: str, name: str) -> None:
    cases: list[tuple[dict[str, Any], type[Exception]]] = [
        ({"timestamp": 1.5}, kraft.UsageError),
        ({"timestamp": 1 << 63}, kraft.UsageError),
        ({"partition": -1}, kraft.UsageError),
        ({"partition": "0"}, kraft.UsageError),
        ({"partition": 1}, kraft.UnknownTopicError),
        ({"headers": {"a": 1}}, kraft.UsageError),
        ({"headers": {b"a": b""}}, kraft.UsageError),
        ({"headers": ("id", "42")}, kraft.UsageError),
        ({"key": 1.5}, kraft.SerializationError),
        ({"key": bytes(1000)}, kraft.RecordTooLargeError),
    ]
    async with kraft.connect(bootstrap, max_request_size=1000) as k:
        topic = k.topic(name)
        await topic.create()
        for arguments, error in cases:
            for send in (topic.send, topic.send_soon):
                with pytest.raises(error):
                    await send(b"", **arguments)
        for call in (
            topic.send_many(b"one"),
            topic.send_many([b""], key="k"),
            topic.create(partitions="3"),
            topic.create(replicas=1 << 20),
        ):
            with pytest.raises(kraft.UsageError):
                await call
        assert (await topic.send(b"")).offset == 0


async def test_an_invalid_record_fails_alone(k: kraft.Client, name: str) -> None:
    topic = k.topic(name)
    await topic.create(partitions=1, config={"cleanup.policy": "compact"})
    await topic.send(b"", key="first")
    keys = [None, "a", "b", None, None, "c", None]
    sent = await asyncio.gather(*(topic.send(b"", key=key) for key in keys), return_exceptions=True)
    assert [getattr(each, "offset", None) for each in sent] == [None, 1, 2, None, None, 3, None]
    assert re.search("without (a )?key", str(sent[0]))  # Apache Kafka has no article
    failures: list[Exception] = []
    for key in keys:
        await topic.send_soon(b"", key=key, on_failure=failures.append)
    await k.flush()
    assert (len(failures), (await topic.send(b"", key="last")).offset) == (4, 7)
