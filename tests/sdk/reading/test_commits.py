"""Only handled records are committed, however a reader ends."""

import asyncio
from contextlib import suppress

import pytest

import kraft
from tests.sdk.reading.steps import Numbers, stored, take
from tests.waiting import PATIENCE, until


async def test_leaving_commits_and_the_next_reader_continues(
    numbers: Numbers, member: kraft.ReadOptions
) -> None:
    for expected in ([0, 1, 2], [3, 4, 5]):
        async with numbers.read(**member) as records:
            assert await take(records, 3) == expected


async def test_cancelled_handler_commits_only_earlier_records(
    numbers: Numbers, member: kraft.ReadOptions
) -> None:
    async def service() -> None:
        async with numbers.read(**member) as records:
            async for record in records:
                if record.value == 4:
                    task.cancel()
                    await asyncio.Event().wait()

    task = asyncio.create_task(service())
    await asyncio.wait([task])
    assert task.cancelled()
    assert await stored(numbers) == 4


@pytest.mark.parametrize("error", [LookupError, KeyboardInterrupt])
async def test_failed_batch_is_not_committed(numbers: Numbers, error: type[BaseException]) -> None:
    with suppress(error):
        async with numbers.read(group=numbers.name, on_revoked=lambda _: records.commit()) as records:
            async for batch in records.batches(3):
                if 4 in batch.values():
                    raise error
    assert await stored(numbers) == 3


async def test_cancelled_waits_lose_nothing(numbers: Numbers, member: kraft.ReadOptions) -> None:
    values: list[int] = []
    async with numbers.read(**member) as records, asyncio.timeout(PATIENCE):
        batches = records.batches(1)
        turns = 0
        while len(values) < 10:
            waiting = asyncio.ensure_future(anext(batches))
            for _ in range(turns := (turns + 1) % 7):
                await asyncio.sleep(0)
            waiting.cancel()
            await asyncio.wait([waiting])
            values += [] if waiting.cancelled() else waiting.result().values()
    assert values == list(range(10))


async def test_automatic_commit_omits_the_record_in_hand(numbers: Numbers) -> None:
    async with numbers.read(group=numbers.name, auto_commit_interval_ms=10) as records:
        await take(records, 4)
        offset = await until(lambda: stored(numbers), lambda offset: (offset or 0) >= 3)
        assert offset == 3


async def test_manual_commit(numbers: Numbers, member: kraft.ReadOptions) -> None:
    first = kraft.TopicPartition(numbers.name, 0)
    async with numbers.read(enable_auto_commit=False, **member) as records:
        await take(records, 2)
        await records.rewind()
        assert await take(records, 3) == [0, 1, 2]
        await records.commit()
        assert await records.committed(0) == {first: 3}
        await records.commit({first: 1})
        await records.rewind()
        assert await take(records, 2) == [1, 2]
        with pytest.raises(kraft.CommitFailedError, match="not assigned"):
            await records.commit({kraft.TopicPartition(numbers.name, 9): 1})
    assert await stored(numbers) == 1


async def test_failed_revocation_callback_prevents_the_commit(numbers: Numbers) -> None:
    def flush(partitions: object) -> None:
        raise OSError("disk full")

    with pytest.raises(OSError, match="disk full"):
        async with numbers.read(group=numbers.name, on_revoked=flush, auto_commit_interval_ms=1e6) as records:
            await take(records, 3)
    assert await stored(numbers) is None
