"""Readers without a group: records, batches, positions, patterns and bad input."""

import asyncio
import re
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

import kraft
from kraft.client.errors import SettingsError
from tests.sdk.reading.steps import Numbers, take
from tests.waiting import PATIENCE


async def test_record_has_all_fields(numbers: Numbers) -> None:
    async with numbers.read(auto_offset_reset="latest") as records:
        sent = await numbers.send(7, key="a", headers={"trace": "x"}, partition=0, timestamp=1234)
        record = await anext(records)
    assert (record.topic, record.partition, record.offset) == (numbers.name, 0, sent.offset)
    assert (record.key, record.raw_key, record.value, record.timestamp) == ("a", b"a", 7, 1234)
    assert (record.headers, record.header("trace"), record.header("other")) == (
        (("trace", b"x"),),
        b"x",
        None,
    )


async def test_records_batches_and_polls_continue_each_other(numbers: Numbers) -> None:
    async with numbers.read() as records:
        assert await take(records, 2) == [0, 1]
        batch = await anext(records.batches(3))
        assert batch.values() == [each.value for each in batch] == [2, 3, 4]
        assert (len(batch), batch.offset, batch.high_watermark, batch[-1].value) == (3, 2, 10, 4)
        assert [each.value for each in await records.poll(PATIENCE, 2)] == [5, 6]
        assert await take(records, 3) == [7, 8, 9]
        assert await records.poll(0) == []
        assert records.positions == await records.end_offsets()


async def test_pause_holds_back_fetched_records(numbers: Numbers) -> None:
    async with numbers.read() as records:
        assert await take(records, 1) == [0]
        records.pause(0)
        await numbers.send(100, partition=1)
        assert await take(records, 1) == [100]
        assert records.paused == ((numbers.name, 0),)
        asyncio.get_running_loop().call_soon(records.resume)
        assert await take(records, 2) == [1, 2]


async def test_seek(numbers: Numbers) -> None:
    async with numbers.read() as records:
        await records.seek(7, 0)
        assert await take(records, 1) == [7]
        await records.seek("earliest")
        assert await take(records, 1) == [0]
        await records.seek("latest")
        await numbers.send(10, partition=0)
        assert await take(records, 1) == [10]


async def test_seek_time(numbers: Numbers) -> None:
    now = datetime.now(UTC)
    for minutes in (1, 2, 3):
        await numbers.send(minutes, partition=1, timestamp=now + timedelta(minutes=minutes))
    async with numbers.read(group=numbers.name) as records:
        await records.seek_time(now + timedelta(seconds=90))
        assert records.positions == {(numbers.name, 0): 10, (numbers.name, 1): 1}
        assert await take(records, 2) == [2, 3]


async def test_selected_partitions(numbers: Numbers) -> None:
    async with numbers.read(partitions=[1]) as records:
        assert records.assignment == ((numbers.name, 1),)
    with pytest.raises(kraft.UnknownTopicError, match="0 to 1"):
        await numbers.read(partitions=[2]).__aenter__()


async def test_each_topic_keeps_its_type(k: kraft.Client, numbers: Numbers) -> None:
    words = k.topic(f"{numbers.name}.words", value=str)
    await words.create()
    await words.send("a")
    async with k.read([numbers, words]) as records:
        assert set(await take(records, 11)) == {*range(10), "a"}


@pytest.mark.parametrize("grouping", [None, {}, {"group_protocol": "classic"}])
async def test_pattern_reads_a_later_topic_from_its_start(
    k: kraft.Client, numbers: Numbers, grouping: Any
) -> None:
    options = {} if grouping is None else {"group": numbers.name, **grouping}
    pattern = re.compile(rf"{numbers.name}(\.new)?")
    async with k.read(
        pattern, value=int, auto_offset_reset="latest", metadata_max_age_ms=50, **options
    ) as records:
        await records.assigned()
        for value, suffix in enumerate(("newer", "new"), 100):
            topic = k.topic(f"{numbers.name}.{suffix}", value=int)
            await topic.create(partitions=1)
            await topic.send(value)
        assert await take(records, 1) == [101]
        assert len(records.assignment) == 3


async def test_unreadable_value_spoils_no_other_record(k: kraft.Client, numbers: Numbers) -> None:
    await k.topic(numbers.name).send(b"bad", partition=1)
    await numbers.send(1, partition=1)
    async with numbers.read(partitions=[1]) as records:
        with pytest.raises(kraft.DeserializationError, match="offset 0"):
            await take(records, 1)
        assert await take(records, 1) == [1]


@pytest.mark.parametrize("grouped", [False, True])
async def test_a_reset_by_duration_skips_older_records(k: kraft.Client, name: str, grouped: bool) -> None:
    numbers = k.topic(name, value=int)
    await numbers.create(partitions=2)
    for partition in (0, 1):
        await numbers.send(-1, partition=partition, timestamp=datetime.now(UTC) - timedelta(hours=2))
    await numbers.send(0, partition=0)
    async with numbers.read(group=name if grouped else None, auto_offset_reset="by_duration:PT1H") as records:
        assert await take(records, 1) == [0]
        await numbers.send(1, partition=1)
        assert await take(records, 1) == [1]


@pytest.mark.parametrize("group", [None, "never-committed"])
async def test_without_reset_a_seek_is_needed(numbers: Numbers, group: str | None) -> None:
    async with numbers.read(group=group, auto_offset_reset="none") as records:
        with pytest.raises(kraft.KafkaError, match=r"no offset to start from\. Call seek"):
            await take(records, 1)
        await records.seek(0)
        assert await take(records, 1) == [0]


@pytest.mark.parametrize("grouped", [False, True])
async def test_closing_ends_a_waiting_task(k: kraft.Client, numbers: Numbers, grouped: bool) -> None:
    group = numbers.name if grouped else None
    async with numbers.read(group=group) as records:
        await take(records, 10)
        assert await asyncio.gather(anext(records, "end"), records.close()) == ["end", None]
    async with numbers.read(group=group, auto_offset_reset="latest") as records:
        error, _ = await asyncio.gather(anext(records), k.close(), return_exceptions=True)
        assert isinstance(error, kraft.ClientClosedError)


async def test_wrong_arguments_are_refused(k: kraft.Client, numbers: Numbers) -> None:
    for options in ({"group": "g", "partitions": [0]}, {"partitions": 1}, {"on_revoked": print}):
        with pytest.raises(kraft.UsageError):
            numbers.read(**options)
    for options in ({"group": ""}, {"grup": "g"}, {"auto_offset_reset": "first"}):
        with pytest.raises(SettingsError):
            numbers.read(**options)
    for topics in ([], "orders.*", 7):
        with pytest.raises(kraft.UsageError):
            k.read(topics)


async def test_wrong_calls_are_refused(numbers: Numbers) -> None:
    with pytest.raises(kraft.UsageError, match="not open"):
        await anext(numbers.read())
    async with numbers.read() as records:
        for call in (
            records.commit(),
            records.seek(-1),
            records.seek(0, 5),
            records.poll(0, -1),
            records.__aenter__(),
        ):
            with pytest.raises(kraft.UsageError):
                await call
        _, second = await asyncio.gather(anext(records), anext(records), return_exceptions=True)
        assert isinstance(second, kraft.UsageError)
    with pytest.raises(kraft.UsageError, match="not open"):
        await records.poll()
