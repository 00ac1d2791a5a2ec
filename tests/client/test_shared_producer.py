"""The SDK's producer against brokers that fail: backpressure, cancellation and recovery."""

import asyncio
import itertools
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import suppress
from typing import Any

import pytest

import kraft
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kraft.client.producing.partitioning import partition_for_key


@pytest.fixture(autouse=True)
async def no_task_is_left() -> AsyncIterator[None]:
    yield
    files = [task.get_coro().cr_code.co_filename for task in asyncio.all_tasks()]
    assert not [each for each in files if each.startswith(kraft.__path__[0])]


async def test_a_full_buffer_stops_the_sender(fake: Any) -> None:
    async with kraft.connect(fake.bootstrap, buffer_memory=1000, max_block_ms=0) as k:
        topic = k.topic("t")
        sends = [topic.send(bytes(100)) for _ in range(20)]
        results = await asyncio.gather(*sends, return_exceptions=True)
    assert [type(each) for each in results] == [kraft.RecordMetadata] * 9 + [kraft.BufferFullError] * 11
    assert sum(each.end for each in fake.partitions) == 9


@pytest.mark.parametrize("way", ["send_soon", "send_many"])
async def test_values_are_taken_as_fast_as_they_are_stored(fake: Any, way: str) -> None:
    ahead = []
    values = (ahead.append(number - fake.partitions[0].end) or bytes(50_000) for number in range(150))
    async with kraft.connect(fake.bootstrap, buffer_memory=100_000) as k:
        if way == "send_many":
            await k.topic("t").send_many(values, partition=0)
        for value in values:
            await k.topic("t").send_soon(value, partition=0)
    assert fake.partitions[0].end == 150
    assert max(ahead) < 40


@pytest.mark.parametrize("turns", [0, 1, 3, 8, 15, 25, 40])
async def test_a_cancelled_send_harms_no_other(fake: Any, turns: int) -> None:
    async with kraft.connect(fake.bootstrap) as k:
        cancelled, other = (asyncio.create_task(k.topic("t").send(b"", partition=0)) for _ in range(2))
        for _ in range(turns):
            await asyncio.sleep(0)
        cancelled.cancel()
        assert (await other).offset == fake.partitions[0].end - 1


@pytest.mark.parametrize("turns", [0, 1, 3, 8, 15, 25])
async def test_closing_ends_the_sends_of_other_tasks(fake: Any, turns: int) -> None:
    async with kraft.connect(fake.bootstrap, buffer_memory=100) as k:
        sends = asyncio.gather(*(k.topic("t").send(bytes(70)) for _ in range(5)), return_exceptions=True)
        for _ in range(turns):
            await asyncio.sleep(0)
    kinds = [type(each) for each in await sends]
    assert set(kinds) <= {kraft.RecordMetadata, kraft.ClientClosedError}
    assert kinds.count(kraft.RecordMetadata) == sum(each.end for each in fake.partitions)


async def test_flush_ends_while_another_task_keeps_sending(fake: Any) -> None:
    async with kraft.connect(fake.bootstrap, buffer_memory=1000) as k, asyncio.timeout(30):
        endless = asyncio.create_task(k.topic("t").send_many(itertools.repeat(b""), partition=0))
        await k.topic("t").send(b"", partition=0)
        await k.flush()
        endless.cancel()
    assert endless.cancelled()


async def test_a_leader_that_forgot_the_producer_gets_a_new_epoch(fake: Any) -> None:
    async with kraft.connect(fake.bootstrap) as k:
        await k.topic("t").send(b"", partition=0)
        fake.partitions[0].forget_producers()
        assert (await k.topic("t").send(b"", partition=0)).offset == 1


async def test_no_batch_can_overtake_a_refused_first_batch(fake: Any) -> None:
    fake.failures.append(ErrorCode.NOT_ENOUGH_REPLICAS)
    async with kraft.connect(fake.bootstrap, batch_size=1) as k:
        await k.topic("t").send_many([b""] * 4, partition=0)
    assert fake.requests.count((1, ApiKey.PRODUCE)) == 1 + 4


async def test_a_partition_works_after_an_outage_beyond_the_delivery_timeout(fake: Any) -> None:
    async with kraft.connect(fake.bootstrap, delivery_timeout_ms=50) as k, asyncio.timeout(30):
        fake.failures += [ErrorCode.NOT_ENOUGH_REPLICAS] * 1000
        with pytest.raises(kraft.KafkaError, match="REQUEST_TIMED_OUT"):
            await k.topic("t").send(b"", partition=0)
        fake.failures.clear()
        while not fake.partitions[0].end:
            with suppress(kraft.UnreachableError):  # a busy machine may exceed the timeout again
                await k.topic("t").send(b"", partition=0)


async def test_a_refusal_after_a_lost_response_has_an_unknown_outcome(fake: Any) -> None:
    def refuse_the_retry(node_id: int, key: ApiKey) -> None:
        if key is ApiKey.PRODUCE and not fake.swallow:
            fake.failures.append(ErrorCode.MESSAGE_TOO_LARGE)

    fake.swallow = 1
    fake.before = refuse_the_retry
    async with kraft.connect(fake.bootstrap) as k:
        with pytest.raises(kraft.OutcomeUnknownError, match="may be stored"):
            await k.topic("t").send_many([b"", b""], partition=0)
    assert fake.partitions[0].end == 2


async def test_a_partition_without_a_leader_is_avoided_and_times_out(fake: Any) -> None:
    fake.partitions[0].leader = -1
    async with kraft.connect(fake.bootstrap) as k:
        assert [(await k.topic("t").send(b"")).partition for _ in range(3)] == [1, 1, 1]
    async with kraft.connect(fake.bootstrap, delivery_timeout_ms=30) as k:
        for _ in range(2):
            with pytest.raises(kraft.UnreachableError, match="brokers are running"):
                await k.topic("t").send(b"", partition=0)


async def test_an_exception_is_not_replaced_by_lost_records(
    fake: Any, caplog: pytest.LogCaptureFixture
) -> None:
    fake.failures.append(ErrorCode.INVALID_RECORD)
    k = await kraft.connect(fake.bootstrap)
    await k.topic("t").send_soon(b"")
    with pytest.raises(ZeroDivisionError):
        async with k:
            raise ZeroDivisionError
    assert "1 of the earlier records of send_soon failed" in caplog.text


async def test_a_first_cancellation_during_the_last_flush_drops_nothing(fake: Any) -> None:
    async def program() -> None:
        async with kraft.connect(fake.bootstrap) as k:
            await k.topic("t").send_soon(b"", partition=0)
            asyncio.get_running_loop().call_soon(task.cancel)

    task = asyncio.create_task(program())
    await asyncio.wait([task])
    assert task.cancelled()
    assert fake.partitions[0].end == 1


async def test_send_many_frees_stored_records_while_one_partition_is_stuck(fake: Any) -> None:
    value = bytes(20_000)
    held = []
    stuck, working = (
        next(key for key in (b"a", b"b", b"d") if partition_for_key(key, 2) == n) for n in (0, 1)
    )

    def values() -> Iterator[bytes]:
        yield b""
        yield from itertools.repeat(value, 1000)
        held.append(sys.getrefcount(value))
        fake.move(0, 1)

    fake.partitions[0].leader = -1
    async with kraft.connect(fake.bootstrap, buffer_memory=100_000) as k:
        await k.topic("t").send_many(values(), key=lambda each: working if each else stuck)
    assert [each.end for each in fake.partitions] == [1, 1000]
    assert held[0] < 200


async def test_on_failure_gets_the_failure_of_its_record_alone(fake: Any, caplog: Any) -> None:
    failures: list[kraft.KafkaError] = []
    fake.failures.append(ErrorCode.INVALID_RECORD)
    async with kraft.connect(fake.bootstrap, linger_ms=3_600_000) as k:
        topic = k.topic("t")
        await topic.send_soon(b"a", partition=0, on_failure=lambda _: 1 / 0)
        await topic.send_soon(b"b", partition=0, on_failure=failures.append)
        await k.flush()
        assert [each.code for each in failures] == [ErrorCode.INVALID_RECORD]
        await topic.send_soon(b"c", partition=0, on_failure=failures.append)
        with pytest.raises(kraft.UsageError, match="plain function"):
            await topic.send_soon(b"d", on_failure=asyncio.sleep)
    assert (len(failures), fake.partitions[0].end) == (1, 1)
    assert "ZeroDivisionError" in caplog.text


async def test_send_soon_says_that_its_own_record_is_not_queued(fake: Any) -> None:
    fake.failures.append(ErrorCode.INVALID_RECORD)
    async with kraft.connect(fake.bootstrap, batch_size=1) as k:
        await k.topic("t").send_soon(b"", partition=0)
        await k.topic("t").send(b"", partition=0)
        with pytest.raises(kraft.KafkaError, match="This record was not queued"):
            await k.topic("t").send_soon(b"", partition=0)
    assert fake.partitions[0].end == 1
