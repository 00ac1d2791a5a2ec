"""No input counts as finished before the records of `send_soon` that it has led to are stored."""

import asyncio
from contextlib import suppress

import pytest

import kraft
from kraft.testing import Simulation, simulated
from tests.sdk.reading.steps import stored
from tests.sdk.simulated.programs import HISTORIES, connect, create, send_slowly

pytestmark = pytest.mark.cluster

calm = simulated(histories=1, brokers=1, faults=(), timeout=600)
LIMITED = {"max.message.bytes": 1000}
TOO_LARGE = b"x" * 2000


async def topics(k: kraft.Client, name: str) -> tuple[kraft.Topic, kraft.Topic]:
    orders = k.topic(name, value=int)
    await orders.create()
    await orders.send_many(range(3))
    invoices = k.topic(f"{name}-invoices")
    await invoices.create(config=LIMITED)
    return orders, invoices


async def by_loop(orders, bill):
    async for record in orders.read(group=orders.name, until_end=True):
        await bill(record.value)


async def by_tasks_of_a_batch(orders, bill):
    async with orders.read(group=orders.name, until_end=True) as records:
        async for batch in records.batches():
            await asyncio.gather(*map(bill, batch.values()))


async def by_poll_and_commit(orders, bill):
    async with orders.read(group=orders.name, enable_auto_commit=False) as records:
        for record in await records.poll(30):
            await bill(record.value)
        await records.commit({record.topic_partition: record.offset + 1})


async def by_handler(orders, bill):
    async with orders.read(group=orders.name) as records:
        await records.handle(lambda record: bill(record.value), until_end=True)


async def by_process(orders, bill):
    async for tx in orders.process(group=orders.name, until_end=True):
        await bill(tx.record.value)


async def by_handler_of_batches(orders, bill):
    async with orders.read(group=orders.name) as records:
        await records.handle_batches(lambda batch: bill(batch[-1].value), until_end=True)


async def by_handler_of_process(orders, bill):
    await orders.process(group=orders.name, until_end=True).handle(lambda tx: bill(tx.record.value))


async def by_loop_around_another_reader(orders, bill):
    async for record in orders.read(group=orders.name, until_end=True):
        async with orders.read(group=f"inner-{record.offset}") as inner:
            await inner.poll(30)
        await bill(record.value)


WAYS = [
    by_loop,
    by_tasks_of_a_batch,
    by_poll_and_commit,
    by_handler,
    by_process,
    by_handler_of_batches,
    by_handler_of_process,
    by_loop_around_another_reader,
]


@pytest.mark.parametrize("way", WAYS)
@calm
async def test_no_commit_passes_a_failed_record(way, sim: Simulation) -> None:
    async with kraft.connect("localhost:9092") as k:
        orders, invoices = await topics(k, "orders")

        async def bill(number: int) -> None:
            await invoices.send_soon(TOO_LARGE if number == 2 else b"%d" % number)
            with suppress(kraft.RecordTooLargeError):
                await k.flush()

        with pytest.raises(kraft.RecordTooLargeError, match="reads its uncommitted records again"):
            await way(orders, bill)
        assert (await stored(orders) or 0) <= 2


@calm
async def test_a_commit_waits_only_for_the_readers_own_records(sim: Simulation) -> None:
    async with kraft.connect("localhost:9092", linger_ms=60_000) as k:
        orders, invoices = await topics(k, "orders")
        failures = []
        is_reading = asyncio.Event()

        async def send_beside() -> None:
            await is_reading.wait()
            await invoices.send_soon(TOO_LARGE)

        async def bill(number: int) -> None:
            is_reading.set()
            await beside
            await invoices.send_soon(b"%d" % number)
            await invoices.send_soon(TOO_LARGE, on_failure=failures.append)

        beside = asyncio.create_task(send_beside())
        began = sim.now
        await by_loop(orders, bill)
        assert sim.now - began < 30
        assert (await stored(orders), await invoices.values()) == (3, [b"0", b"1", b"2"])
        with pytest.raises(kraft.RecordTooLargeError, match="1 of the earlier"):
            await k.flush()


@calm
async def test_an_endless_reader_raises_until_it_is_rewound(sim: Simulation) -> None:
    async with kraft.connect("localhost:9092") as k:
        orders, invoices = await topics(k, "orders")
        async with orders.read(group="orders") as records:
            await records.poll(30)
            await invoices.send_soon(TOO_LARGE)
            with pytest.raises(kraft.RecordTooLargeError):
                await k.flush()
            for _ in range(2):
                with pytest.raises(kraft.RecordTooLargeError):
                    await records.poll()
                await sim.elapse(10)
            assert not await stored(orders)
            await records.rewind()
            assert [record.value for record in await records.poll(30)] == [0, 1, 2]


@pytest.mark.parametrize("way", ["loop", "handler"])
@calm
async def test_a_rebalance_commits_no_input_of_a_failed_record(way: str, sim: Simulation) -> None:
    settings = {"linger_ms": 60_000, "auto_commit_interval_ms": 100_000}
    async with kraft.connect("localhost:9092", **settings) as k:
        orders, invoices = await topics(k, "orders")
        has_sent = asyncio.Event()

        async def bill(record: kraft.ConsumerRecord) -> None:
            if record.value == 2:
                await invoices.send_soon(TOO_LARGE)
                has_sent.set()

        async def run() -> None:
            async with orders.read(group="orders", group_protocol="classic") as records:
                if way == "handler":
                    await records.handle(bill)
                async for record in records:
                    await bill(record)

        first = asyncio.create_task(run())
        await has_sent.wait()
        async with orders.read(group="orders", group_protocol="classic", enable_auto_commit=False) as second:
            await second.poll(30, max_records=0)
            with pytest.raises(kraft.RecordTooLargeError, match="reads its uncommitted records again"):
                await first
        assert (await stored(orders) or 0) <= 2
        with suppress(kraft.RecordTooLargeError):
            await k.flush()


@calm
async def test_a_task_whose_record_has_failed_is_not_accepted(sim: Simulation) -> None:
    async with kraft.connect("localhost:9092") as k:
        jobs, invoices = await topics(k, "jobs")

        async def bill(task: kraft.Task) -> None:
            is_wrong = (task.value, task.delivery_count) == (2, 1)
            await invoices.send_soon(TOO_LARGE if is_wrong else b"%d" % task.value)
            with suppress(kraft.RecordTooLargeError):
                await k.flush()

        async with jobs.queue("handled") as queue:
            await queue.handle(bill, until_end=True)
        assert await invoices.values() == [b"0", b"1", b"2"]

        async def loop() -> None:
            async with jobs.queue("looped", until_end=True) as queue:
                async for task in queue:
                    with task:
                        await bill(task)

        with pytest.raises(kraft.RecordTooLargeError, match="delivers its unfinished tasks again"):
            await loop()
        await loop()
        assert (await invoices.values()).count(b"2") == 2


@pytest.mark.parametrize("way", ["loop", "handler", "queue"])
@simulated(histories=HISTORIES)
async def test_killed_services_lose_no_output(way: str, sim: Simulation) -> None:
    """The output lingers for longer than the time between two commits."""

    async def service() -> None:
        async with kraft.connect("localhost:9092", linger_ms=20_000, auto_commit_interval_ms=100) as k:
            orders = k.topic("orders", value=int)

            async def bill(record: kraft.ConsumerRecord) -> None:
                await k.topic("invoices", value=int).send_soon(record.value)

            if way == "queue":
                async with orders.queue("billing", attempts=10) as queue:
                    await queue.handle(bill)
                return
            async with orders.read(
                group="billing", group_protocol="classic", session_timeout_ms=6000
            ) as records:
                if way == "handler":
                    await records.handle(bill)
                    return
                async for record in records:
                    await bill(record)

    async with connect() as k:
        orders = k.topic("orders", value=int)
        invoices = k.topic("invoices", value=int)
        await create(sim, orders, 2)
        await create(sim, invoices, 1)
        sim.service(service, instances=2)
        await send_slowly(sim, orders, range(60))
        missing = set(range(60))
        async with invoices.read() as records:
            async for record in records:
                missing.discard(record.value)
                if not missing:
                    break
