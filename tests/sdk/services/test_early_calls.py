"""A call before the opening or before the first assignment waits, raises, or takes effect later."""

import asyncio

import pytest

import kraft
from tests.sdk.reading.steps import stored, take
from tests.waiting import PATIENCE


async def test_calls_before_the_first_assignment(numbers: kraft.Topic, name: str) -> None:
    partition = kraft.TopicPartition(name, 0)
    async with numbers.read(group=name) as records:
        with pytest.raises(kraft.UsageError, match=r"assigned\(\) first"):
            records.pause()
        assert await records.end_offsets() == {partition: 5}
        await take(records, 2)
    async with numbers.read(group=name) as records:
        assert await records.committed() == {partition: 2}


async def test_calls_before_the_opening_name_the_right_block(bootstrap: str, numbers: kraft.Topic) -> None:
    with pytest.raises(kraft.UsageError, match="`async with topic"):
        numbers.read().pause()
    with pytest.raises(kraft.UsageError, match="`async with topic"):
        await numbers.read().poll()
    with kraft.sync.connect(bootstrap) as k, pytest.raises(kraft.UsageError, match="`with topic"):
        k.topic(numbers.name).read().poll()


@pytest.mark.parametrize("way", ["loop", "handle"])
@pytest.mark.parametrize("has_group", [False, True])
async def test_a_close_before_the_opening_is_not_lost(
    numbers: kraft.Topic, way: str, has_group: bool
) -> None:
    reader = numbers.read(group=numbers.name if has_group else None)
    seen = []
    await reader.close()  # as by a SIGTERM during the start
    async with asyncio.timeout(PATIENCE), reader as records:
        if way == "handle":
            await records.handle(seen.append)
        else:
            seen += [record async for record in records]
    assert seen == []


async def test_a_client_that_is_closed_while_it_connects_stays_closed(bootstrap: str) -> None:
    k = kraft.connect(bootstrap)
    opening = asyncio.create_task(k.__aenter__())
    await asyncio.sleep(0)
    await k.close()
    with pytest.raises(kraft.ClientClosedError):
        await opening


async def test_waiting_for_partitions_does_not_disturb_a_new_handler(numbers: kraft.Topic, name: str) -> None:
    async with asyncio.timeout(PATIENCE), numbers.read(group=name) as records:
        handling = asyncio.create_task(records.handle(lambda _: None))
        assert len(await records.assigned()) == 1
        await records.close()
        await handling


@pytest.mark.parametrize("commits", [False, True])
async def test_a_reader_without_a_block(numbers: kraft.Topic, name: str, commits: bool) -> None:
    records = await numbers.read(group=name).open()
    assert await take(records, 2) == [0, 1]
    if commits:
        await records.commit()
    await records.close()
    assert await stored(numbers) == 1 + commits
