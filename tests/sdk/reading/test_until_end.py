"""Readers that end after the records of their start, and the values of a whole topic."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import count

import pytest

import kraft
from kraft.client.transactions import TransactionalProducer, TransactionOptions
from kraft.sdk.reading import open_transactions
from kraft.testing import Simulation, simulated
from tests.sdk.reading.steps import Numbers, stored, take
from tests.waiting import PATIENCE, eventually

calm = simulated(histories=1, brokers=1, faults=(), timeout=600)


async def rest(reader: kraft.Reader[str, int]) -> list[int]:
    async with asyncio.timeout(PATIENCE):
        return [record.value async for record in reader]


async def test_later_records_are_left_to_the_next_run(numbers: Numbers, member: kraft.ReadOptions) -> None:
    async with numbers.read(until_end=True, **member) as records:
        await numbers.send(10, partition=0)
        await numbers.send(11, partition=1)
        assert await rest(records) == list(range(10))
        assert await records.poll(PATIENCE * 100) == []
    assert await stored(numbers) == 10
    async with numbers.read(until_end=True, **member) as records:
        assert sorted(await rest(records)) == [10, 11]
    assert await rest(numbers.read(until_end=True, **member)) == []


async def test_batches_seeks_and_handlers_keep_to_the_end(numbers: Numbers) -> None:
    assert [each.values() async for each in numbers.read(until_end=True).batches(6)] == [
        [*range(6)],
        [6, 7, 8, 9],
    ]
    assert await rest(numbers.read(until_end=True, partitions=[1])) == []
    async with numbers.read(until_end=True) as records:
        await numbers.send(10, partition=0)
        assert len(await rest(records)) == 10
        await records.seek(8, 0)
        assert await rest(records) == [8, 9]
    handled: list[kraft.Record[str, int]] = []
    async with numbers.read(until_end=True) as records, asyncio.timeout(PATIENCE):
        await records.handle(handled.append)
    assert len(handled) == 11


async def test_values_pass_markers_and_ignore_the_group_of_the_client(
    bootstrap: str, numbers: Numbers
) -> None:
    async with kraft.connect(bootstrap, group_id=numbers.name, auto_offset_reset="latest") as k:
        topic = k.topic(numbers.name, value=int)
        await topic.send(-1, partition=1)
        with suppress(LookupError):
            async with k.transaction() as tx:
                await tx.send(topic, 99, partition=0)
                await topic.send(10, partition=0)
                raise LookupError
        assert await topic.values() == [*range(11), -1]
    assert await stored(numbers) is None


def test_a_synchronous_loop_needs_no_block(bootstrap: str, name: str) -> None:
    with kraft.sync.connect(bootstrap, fetch_max_wait_ms=20) as k:
        topic = k.topic(name, value=int)
        topic.create(partitions=1)
        assert topic.values() == list(topic.read(until_end=True)) == []
        topic.send_many(range(4))
        with pytest.raises(ZeroDivisionError):  # noqa: PT012
            for record in topic.read(group=name, until_end=True):
                _ = 1 / (record.value - 2)
        assert [each.values() for each in k.read([topic], group=name, until_end=True).batches()] == [[2, 3]]
        assert topic.values() == [0, 1, 2, 3]


async def filled(k: kraft.Client, name: str) -> Numbers:
    topic = k.topic(name, value=int, key=str)
    await topic.create(partitions=2)
    for partition in range(2):
        await topic.send_many(range(partition * 10, partition * 10 + 10), partition=partition)
    return topic


@pytest.mark.cluster
@calm
async def test_members_end_together_and_miss_nothing(sim: Simulation) -> None:
    async def job(topic: Numbers, *, commits: bool) -> list[int]:
        values = []
        async with topic.read(group=topic.name, until_end=True, enable_auto_commit=not commits) as records:
            async for record in records:
                values.append(record.value)
                await sim.elapse(1)
            await records.commit()
        return values

    async with kraft.connect("localhost:9092") as k:
        topic = await filled(k, "automatic")
        first, second = await asyncio.gather(job(topic, commits=False), job(topic, commits=False))
        assert first
        assert second
        assert sorted(first + second) == list(range(20))
        topic = await filled(k, "by-hand")
        first, second = await asyncio.gather(job(topic, commits=True), job(topic, commits=True))
        assert {*first, *second} == set(range(20))


@pytest.mark.cluster
@calm
async def test_a_member_takes_over_from_a_stuck_member(sim: Simulation) -> None:
    async with kraft.connect("localhost:9092", max_poll_interval_ms=8000) as k:
        topic = await filled(k, "taken-over")
        async with topic.read(group="jobs", enable_auto_commit=False) as stuck:
            await take(stuck, 1)
            assert sorted(await rest(topic.read(group="jobs", until_end=True))) == list(range(20))


async def test_a_read_inside_the_callers_own_transaction_fails_at_once(
    bootstrap: str, numbers: Numbers
) -> None:
    async with kraft.connect(bootstrap) as k, k.transaction() as tx:
        await tx.send(k.topic(numbers.name, value=int), 10, partition=0)
        for read in (numbers.values, numbers.table, lambda: rest(numbers.read(until_end=True))):
            with pytest.raises(kraft.OpenTransactionError, match=f"your own .* {numbers.name}-0"):
                await read()
        assert await numbers.values(stable_only=True) == list(range(10))
        assert await rest(numbers.read(until_end=True, partitions=[1])) == []
    assert await numbers.values() == list(range(11))


def test_a_blocking_read_fails_at_once_only_on_the_thread_of_the_transaction(
    bootstrap: str, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(open_transactions, "TRANSACTION_WAIT", 0.05)
    with kraft.sync.connect(bootstrap) as k, ThreadPoolExecutor(1) as other:
        topic = k.topic(name, value=int)
        topic.create(partitions=1)
        with k.transaction() as tx:
            tx.send(topic, 1)
            with pytest.raises(kraft.OpenTransactionError, match="your own"):
                topic.values()
            failure = eventually(lambda: other.submit(topic.values).exception())
            assert "from offset 0" in str(failure)
        monkeypatch.undo()
        assert topic.values() == [1]


@pytest.mark.cluster
@calm
async def test_a_read_outlasts_the_transaction_of_a_dead_producer(sim: Simulation) -> None:
    async def tasks(topic: Numbers, **options: bool) -> list[int]:
        found: list[int] = []
        async with topic.queue(f"queue-{next(queues)}", until_end=True, **options) as queue:
            await queue.handle(lambda task: found.append(task.value))
        return found

    async def begin(timeout: float) -> None:
        producer = TransactionalProducer(k.runtime.cluster, "dead", transactions=TransactionOptions(timeout))
        await producer.init()
        producer.begin()
        await (await producer.send("numbers", b"-1", partition=0))
        await producer.close()

    queues = count()
    async with kraft.connect("localhost:9092") as k:
        topic = k.topic("numbers", value=int, key=str)
        await topic.create(partitions=1)
        await begin(timeout=60)
        await topic.send(1)
        assert await asyncio.gather(topic.values(), tasks(topic)) == [[1], [1]]
        await begin(timeout=900)
        await topic.send(2)
        for read in (topic.values(), tasks(topic)):
            with pytest.raises(kraft.OpenTransactionError, match="'dead' holds back numbers-0 from offset 3"):
                await read
        assert await tasks(topic, stable_only=True) == [1]
