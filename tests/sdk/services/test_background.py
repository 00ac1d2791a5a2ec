"""A background handler stops gracefully, and its death is reported."""

import asyncio
import sys
from collections.abc import Callable
from queue import SimpleQueue
from typing import Any

import pytest

import kraft
from tests.sdk.reading.steps import stored
from tests.waiting import PATIENCE


def until_three(record: kraft.Record) -> None:
    assert record.value < 3


@pytest.mark.parametrize("ending", ["block", "error", "client"])
async def test_a_started_record_is_finished_and_committed(
    bootstrap: str, numbers: kraft.Topic, name: str, ending: str
) -> None:
    started = asyncio.Event()
    may_finish = asyncio.Event()
    seen = []

    async def slow(record: kraft.Record) -> None:
        started.set()
        await may_finish.wait()
        await own.topic(name, value=int).send(-1)
        seen.append(record.value)

    async def serve() -> None:
        handler = (
            own.topic(name, value=int).read(group=name, drain_timeout_ms=60_000).handle_in_background(slow)
        )
        await started.wait()
        asyncio.get_running_loop().call_later(0.01, may_finish.set)
        if ending != "client":
            async with handler:
                assert ending == "block"

    async with asyncio.timeout(PATIENCE), kraft.connect(bootstrap) as own:
        (outcome,) = await asyncio.gather(serve(), return_exceptions=True)
    assert (outcome is None) == (ending != "error")
    assert (seen, await stored(numbers)) == ([0], 1)


async def test_a_death_is_reported_in_every_way(
    k: kraft.Client, numbers: kraft.Topic, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    deaths: asyncio.Queue[Exception] = asyncio.Queue()
    handler = numbers.read(group=name).handle_in_background(until_three, on_failure=deaths.put)
    await handler.__aenter__()
    error = await asyncio.wait_for(deaths.get(), PATIENCE)
    assert (handler.is_running, handler.error, type(error.__cause__)) == (False, error, AssertionError)
    assert [each.exc_info[1] for each in caplog.records if f"{name} has died" in each.getMessage()] == [error]
    assert f"{name} has died" in "".join((await k.health(PATIENCE)).problems)
    with pytest.raises(kraft.HandlerError):
        await handler.__aexit__(None, None, None)
    assert await stored(numbers) == 3
    assert await k.health(PATIENCE)


async def test_a_death_that_was_awaited_is_not_raised_again(numbers: kraft.Topic) -> None:
    async with numbers.read() as records, records.handle_in_background(until_three) as handler:
        with pytest.raises(kraft.HandlerError):
            await handler.wait()


async def test_mistakes_are_raised_at_the_start(k: kraft.Client, numbers: kraft.Topic) -> None:
    deaths: list[Exception] = []
    with pytest.raises(kraft.UnknownTopicError):
        async with numbers.read(partitions=[7]).handle_in_background(print, on_failure=deaths.append):
            pytest.fail("the block has begun")
    for wrong in ({"concurrency": 0}, {"timeout": -1}, {"on_failure": 1}):
        with pytest.raises(kraft.UsageError, match="is wrong"):
            async with numbers.read().handle_in_background(print, **wrong):
                pytest.fail("the block has begun")
    assert deaths == []
    assert await k.health(PATIENCE)


async def test_a_cancelled_block_leaves_its_record_uncommitted(numbers: kraft.Topic, name: str) -> None:
    async def hang(record: kraft.Record) -> None:
        if record.value == 2:
            serving.cancel()
            await asyncio.Event().wait()

    async def serve() -> None:
        async with numbers.read(group=name).handle_in_background(hang) as handler:
            await handler.wait()

    serving = asyncio.create_task(serve())
    await asyncio.wait([serving])
    assert (serving.cancelled(), await stored(numbers)) == (True, 2)


async def test_a_handler_may_close_itself(numbers: kraft.Topic, name: str) -> None:
    handler = numbers.read(group=name).handle_in_background(lambda _: handler.close())
    await asyncio.wait_for(handler.wait(), PATIENCE)
    assert await stored(numbers) == 1


async def test_a_synchronous_handler_runs_without_a_block(bootstrap: str, numbers: kraft.Topic) -> None:
    seen = SimpleQueue()
    deaths = SimpleQueue()
    with kraft.sync.connect(bootstrap) as k:
        topic = k.topic(numbers.name, value=int)
        collecting = topic.read(group=topic.name).handle_in_background(seen.put)
        assert [seen.get(timeout=PATIENCE).value for _ in range(5)] == [0, 1, 2, 3, 4]
        with (
            pytest.raises(kraft.HandlerError, match="SystemExit"),
            topic.read().handle_in_background(sys.exit, on_failure=deaths.put) as exiting,
        ):
            assert deaths.get(timeout=PATIENCE) is exiting.error
        assert collecting.is_running
    assert (collecting.is_running, collecting.error, await stored(numbers)) == (False, None, 5)


def start(topic: Any, way: str, work: Callable[[kraft.Record], object], **options: Any) -> Any:
    """Run `work` for each record in the background form of `handle_batches` or of `process`."""
    patient = {"group": topic.name, "drain_timeout_ms": 60_000, "cleanup_timeout_ms": 60_000}
    patient["close_timeout_ms"] = 60_000
    if way == "process":
        return topic.process(**patient).handle_in_background(lambda tx: work(tx.record), **options)
    reader = topic.read(**patient)
    return reader.handle_batches_in_background(lambda batch: work(*batch), max_records=1, **options)


@pytest.mark.parametrize("way", ["batches", "process"])
async def test_the_other_handlers_finish_their_record_and_report_their_death(
    k: kraft.Client, numbers: kraft.Topic, way: str
) -> None:
    started = asyncio.Event()
    may_finish = asyncio.Event()
    deaths = asyncio.Queue()

    async def slow(_: kraft.Record) -> None:
        started.set()
        await may_finish.wait()

    async with start(numbers, way, slow) as handler:
        await asyncio.wait_for(started.wait(), PATIENCE)
        asyncio.get_running_loop().call_soon(may_finish.set)
    assert (handler.is_running, handler.error, await stored(numbers)) == (False, None, 1)

    handler = start(numbers, way, until_three, on_failure=deaths.put)
    assert await asyncio.wait_for(deaths.get(), PATIENCE) is handler.error
    assert f"{numbers.name} has died" in "".join((await k.health(PATIENCE)).problems)
    with pytest.raises(kraft.HandlerError):
        await handler.close()
    assert await stored(numbers) == 3


@pytest.mark.parametrize("way", ["batches", "process"])
async def test_the_other_synchronous_handlers_end_with_their_client(
    bootstrap: str, numbers: kraft.Topic, way: str
) -> None:
    seen = SimpleQueue()
    with kraft.sync.connect(bootstrap) as k:
        topic = k.topic(numbers.name, value=int)
        with pytest.raises(kraft.UsageError, match="is wrong"):
            start(topic, way, seen.put, concurrency=0)
        handler = start(topic, way, seen.put)
        assert [seen.get(timeout=PATIENCE).value for _ in range(5)] == [0, 1, 2, 3, 4]
    assert (handler.is_running, handler.error, await stored(numbers)) == (False, None, 5)
