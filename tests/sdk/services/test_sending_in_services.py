"""Sending from async generators, with a time limit, and beside a topic whose records fail."""

import asyncio
from collections.abc import AsyncIterator

import pytest

import kraft
from tests.sdk.reading.steps import take
from tests.waiting import PATIENCE


async def test_an_async_generator_is_sent_as_its_values_arrive(numbers: kraft.Topic) -> None:
    async def echoes() -> AsyncIterator[int]:
        yield 5
        assert (await take(records, 6))[-1] == 5
        for number in range(6, 1000):
            yield number

    async with numbers.read() as records:
        assert await numbers.send_many(echoes(), key=str) == 995
        assert await take(records, 994) == list(range(6, 1000))


@pytest.mark.parametrize("error", [ZeroDivisionError, kraft.SerializationError])
async def test_the_values_before_a_failure_are_stored(numbers: kraft.Topic, error: type[Exception]) -> None:
    async def failing() -> AsyncIterator[object]:
        yield 5
        yield 1 // 0 if error is ZeroDivisionError else "text"
        await asyncio.Event().wait()

    with pytest.raises(error, match="stopped after 1 values"):
        await numbers.send_many(failing())
    assert (await numbers.send(6, timeout=PATIENCE)).offset == 6


async def test_a_failed_record_does_not_cost_another_topic_a_record(
    k: kraft.Client, numbers: kraft.Topic
) -> None:
    keyed = k.topic(f"{numbers.name}.keyed", value=int)
    await keyed.create(partitions=1, config={"max.message.bytes": 1000})
    await keyed.send_soon(1, headers={"padding": bytes(2000)})
    await keyed.send(2)
    await numbers.send_soon(5)
    with pytest.raises(kraft.RecordTooLargeError, match="1 of the earlier records"):
        await k.flush()
    assert (await numbers.send(6)).offset == 6


def test_the_synchronous_client(bootstrap: str, name: str) -> None:
    async def values() -> AsyncIterator[bytes]:
        yield b""

    failures: list[kraft.KafkaError] = []
    with kraft.sync.connect(bootstrap) as k:
        topic = k.topic(name)
        topic.create(partitions=1, config={"max.message.bytes": 1000})
        for size in (1, 2000, 1):
            topic.send_soon(bytes(size), on_failure=failures.append)
        k.flush(timeout=PATIENCE)
        assert list(map(type, failures)) == [kraft.RecordTooLargeError]
        assert topic.send(b"", timeout=PATIENCE).offset == 2
        with pytest.raises(kraft.UsageError, match="cannot await"):
            topic.send_many(values())
        with pytest.raises(kraft.UsageError, match="timeout='soon' is wrong"):
            topic.send(b"", timeout="soon")
