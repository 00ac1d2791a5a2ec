"""Flows with deleted topics, slow networks, and the application's own pauses and seeks."""

import asyncio
import random
import re

import pytest

import kraft
from kraft.testing import Simulation, simulated
from tests.background import running

pytestmark = pytest.mark.cluster

healthy = simulated(histories=1, faults=(), duration=0, brokers=1)


async def filled(k: kraft.Client, name: str, count: int = 0) -> kraft.Topic:
    topic = k.topic(name, value=int)
    await topic.create(partitions=1)
    await topic.send_many(range(count))
    return topic


async def delete_elsewhere(name: str) -> None:
    async with kraft.connect("localhost:9092") as other:
        await other.topic(name).delete()


@pytest.mark.parametrize("way", ["send", "transaction"])
@healthy
async def test_a_deleted_delay_topic_is_created_again(way: str) -> None:
    async with kraft.connect("localhost:9092") as k, asyncio.timeout(15):
        orders = await filled(k, "orders")
        await orders.send(0, after=3600)
        await delete_elsewhere("kraft-delayed.orders")
        if way == "send":
            await orders.send(1, after=1)
        else:
            async with k.transaction() as tx:
                await tx.send(orders, 1, after=1)
        async with orders.read(deliver_delayed=False) as records:
            assert (await anext(records)).value == 1


@healthy
async def test_a_relay_without_its_delay_topic_does_not_hold_back_readers(sim: Simulation) -> None:
    async with kraft.connect("localhost:9092") as k:
        orders = await filled(k, "orders")
        await orders.send(0, after=3)
        await sim.elapse(2.8)
        await delete_elsewhere("kraft-delayed.orders")
        await sim.elapse(0.4)
        await orders.send(1)
        async with orders.read(deliver_delayed=False) as records:
            assert (await asyncio.wait_for(anext(records), 0.5)).value == 1
            await orders.send(2, after=0.1)
            assert (await asyncio.wait_for(anext(records), 10)).value == 2


@healthy
async def test_a_deleted_dead_letter_topic_is_created_again(sim: Simulation) -> None:
    async def fail(record) -> None:
        if record.value == 1:
            await sim.elapse(1)
            await delete_elsewhere("failed")
        raise ValueError

    async with kraft.connect("localhost:9092") as k, asyncio.timeout(8):
        async with (await filled(k, "orders", 2)).read(group="g", dead_letter="failed") as records:
            await records.handle(fail, until_end=True)
        await sim.elapse(0.5)
        assert await sim.values(k.topic("failed", value=int)) == [1]


@pytest.mark.parametrize("gap", [0, 0.5])
@healthy
async def test_the_offsets_of_a_deleted_input_do_not_reach_its_namesake(sim: Simulation, gap: float) -> None:
    async def create_again() -> None:
        await sim.elapse(gap)
        async with kraft.connect("localhost:9092") as other:
            await filled(other, "orders", 4)

    async with kraft.connect("localhost:9092") as k, asyncio.timeout(20):
        orders = await filled(k, "orders", 2)
        invoices = await filled(k, "invoices")
        async with orders.process(group="g") as processor:
            await (await anext(processor)).commit()
            await (await anext(processor)).send(invoices, -1)
            await delete_elsewhere("orders")
            async with running(create_again()):
                await sim.elapse(0.2)
                assert (await anext(processor)).record.offset == 0
        await sim.elapse(0.5)
        assert await sim.values(invoices) == [-1]


class SlowLine:
    """A transport that sends 20 kB a second."""

    def __init__(self, transport: asyncio.Transport) -> None:
        self._transport = transport
        self._free_at = 0.0

    def __getattr__(self, name: str) -> object:
        return getattr(self._transport, name)

    def write(self, frame: bytes) -> None:
        loop = asyncio.get_running_loop()
        self._free_at = max(self._free_at, loop.time()) + len(frame) / 20_000
        loop.call_at(self._free_at, self._transport.write, bytes(frame))


@pytest.mark.long
@pytest.mark.parametrize("way", ["relay", "process"])
@healthy
async def test_a_large_transaction_gets_through_a_slow_line(way: str) -> None:
    async def dial(make, host: str, port: int) -> None:
        transport, connection = await asyncio.get_running_loop().create_connection(make, host, port)
        connection.connection_made(SlowLine(transport))

    async def process() -> None:
        async for tx in slow.topic("orders").process(group="g"):
            await tx.send(slow.topic("out"), tx.record.value)

    values = [random.randbytes(50_000) for _ in range(10)]
    async with kraft.connect("localhost:9092") as k:
        await filled(k, "orders")
        await filled(k, "out")
        for value in values:
            await (k.topic("out").send(value, after=11) if way == "relay" else k.topic("orders").send(value))
    slow = kraft.connect("localhost:9092")
    slow.runtime.cluster._dial = dial
    async with (
        slow,
        kraft.connect("localhost:9092") as k,
        running(slow.topic("out").deliver_delayed() if way == "relay" else process()),
        k.topic("out").read(deliver_delayed=False) as records,
        asyncio.timeout(100),
    ):
        assert [(await anext(records)).value for _ in values] == values


@healthy
async def test_backpressure_does_not_undo_a_pause(sim: Simulation) -> None:
    gate = asyncio.Event()
    seen = []

    async def handler(record) -> None:
        await gate.wait()
        seen.append(record.value)

    async with (
        kraft.connect("localhost:9092", buffer_memory=10_000, max_poll_records=10) as k,
        (await filled(k, "orders", 30)).read() as records,
    ):
        handling = asyncio.create_task(records.handle(handler, until_end=True))
        await sim.elapse(0.5)
        records.pause()
        gate.set()
        await sim.elapse(0.5)
        assert len(seen) == 10
        records.resume()
        await handling
    assert seen == list(range(30))


@pytest.mark.parametrize("protocol", ["consumer", "classic"])
@simulated(histories=1, faults=(), duration=0, brokers=1, config={"group.initial.rebalance.delay.ms": "500"})
async def test_until_end_waits_for_the_seek_of_on_assigned(protocol: str) -> None:
    async def from_start(partitions) -> None:
        await records.seek(0, *partitions)

    async with kraft.connect("localhost:9092", group_protocol=protocol) as k:
        orders = await filled(k, "orders", 2)
        seen = []
        for _ in range(2):
            async with orders.read(group="g", on_assigned=from_start) as records:
                await records.handle(seen.append, until_end=True)
    assert [each.value for each in seen] == [0, 1, 0, 1]


@healthy
async def test_until_end_follows_a_seek_back_from_beyond_the_end(sim: Simulation) -> None:
    async def handler(record) -> None:
        seen.append(record.value)
        if seen == [0, 1]:
            await orders.send(2)
            await sim.elapse(0.5)
            await records.seek(0)

    async with kraft.connect("localhost:9092") as k, asyncio.timeout(5):
        orders = await filled(k, "orders", 2)
        seen = []
        async with orders.read() as records:
            await records.handle(handler, until_end=True)
    assert seen == [0, 1, 0, 1]


@healthy
async def test_a_generator_is_no_handler() -> None:
    def plain(record):
        yield record

    async def asynchronous(record):
        yield record

    async with kraft.connect("localhost:9092") as k:
        orders = await filled(k, "orders", 1)
        for handler in (plain, asynchronous):
            async with orders.read(group="g", dead_letter="failed") as records:
                with pytest.raises(kraft.UsageError, match="yield"):
                    await records.handle(handler, until_end=True)
            async with orders.read(group="g") as records:
                with pytest.raises(kraft.HandlerError, match="yield"):
                    await records.handle(lambda record, hidden=handler: hidden(record), until_end=True)


@pytest.mark.parametrize("options", [{}, {"dead_letter": "failed"}])
@pytest.mark.parametrize("fate", ["deleted", "recreated"])
@healthy
async def test_until_end_does_not_wait_for_the_records_of_a_deleted_topic(fate: str, options: dict) -> None:
    async def handler(record) -> None:
        if (record.topic, record.value) == ("in-b", 2):
            async with kraft.connect("localhost:9092") as other:
                await other.topic("in-b").delete()
                if fate == "recreated":
                    await filled(other, "in-b", 1)

    async with kraft.connect("localhost:9092") as k, asyncio.timeout(30):
        await filled(k, "in-a", 3)
        await filled(k, "in-b", 3)
        async with k.read(re.compile("in-.*"), value=int, group="g", **options) as records:
            await records.handle(handler, until_end=True)
