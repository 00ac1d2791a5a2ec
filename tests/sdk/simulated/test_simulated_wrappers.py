"""No automatic commit and no rebalance commits the records that a job has only collected."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress

import pytest

import kraft
from kraft.testing import Simulation, simulated

pytestmark = pytest.mark.cluster

healthy = simulated(histories=1, faults=(), duration=0, brokers=1, timeout=600)


async def in_threes(records: kraft.Reader) -> AsyncIterator[list[kraft.Record]]:
    batch = []
    async for record in records:
        batch.append(record)
        if len(batch) == 3:
            yield batch
            batch = []
    yield batch


@healthy
async def test_no_commit_passes_the_batch_in_work(sim: Simulation) -> None:
    async with kraft.connect("localhost:9092") as k:
        numbers = k.topic("numbers", value=int)
        await numbers.create(partitions=1)
        await numbers.send_many(range(10))
        with suppress(LookupError):
            async with numbers.read(group="g", until_end=True) as records:
                async for batch in in_threes(records):
                    await sim.elapse(6)
                    assert [*(await records.committed()).values()] == [batch[0].offset]
                    if batch[0].offset == 3:
                        raise LookupError
                    await records.commit()
        assert [each.value async for each in numbers.read(group="g", until_end=True)] == [*range(3, 10)]


@healthy
async def test_members_with_unfinished_batches_reach_the_end(sim: Simulation) -> None:
    async def work() -> None:
        async with numbers.read(group="g", until_end=True) as records:
            async for batch in in_threes(records):
                await sim.elapse(5)
                seen.update(each.value for each in batch)

    seen: set[int] = set()
    async with kraft.connect("localhost:9092") as k:
        numbers = k.topic("numbers", key=int, value=int)
        await numbers.create(partitions=2)
        await numbers.send_many(range(40), key=lambda number: number)
        await asyncio.gather(work(), work())
        assert seen == {*range(40)}
        assert [each async for each in numbers.read(group="g", until_end=True)] == []
