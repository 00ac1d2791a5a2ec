"""Losses that random faults rarely hit: unanswered commits, and members that miss their own expulsion."""

import asyncio

import pytest

import kraft
from kafkawire.apis import ApiKey
from kraft.testing import Simulation, simulated
from tests.background import running

pytestmark = pytest.mark.cluster

healthy = simulated(histories=1, faults=(), duration=0, brokers=1)
GROUPS = {"group_protocol": "classic", "session_timeout_ms": 1000}


class LossyLine:
    """A transport that falls silent at a request. `losses` maps an API to "request" or "response"."""

    def __init__(self, transport: asyncio.Transport, losses: dict[ApiKey, str]) -> None:
        self._transport = transport
        self._losses = losses
        self._is_silent = False

    def __getattr__(self, name: str) -> object:
        return getattr(self._transport, name)

    def write(self, frame: bytes) -> None:
        loss = self._losses.get(int.from_bytes(frame[4:6]))
        if loss != "request" and not self._is_silent:
            self._transport.write(frame)
        if loss is not None:
            self._is_silent = True
            self._transport.pause_reading()


def lossy_client(losses: dict[ApiKey, str], **settings) -> kraft.Client:
    async def dial(make, host: str, port: int) -> None:
        transport, connection = await asyncio.get_running_loop().create_connection(make, host, port)
        connection.connection_made(LossyLine(transport, losses))

    client = kraft.connect("localhost:9092", **settings)
    client.runtime.cluster._dial = dial
    return client


async def created(k: kraft.Client, name: str) -> kraft.Topic:
    await k.topic(name).create(partitions=1, exist_ok=True)
    return k.topic(name, value=int)


@pytest.mark.parametrize("lost", [pytest.param("request", marks=pytest.mark.long), "response"])
@healthy
async def test_after_an_unanswered_commit_the_offsets_tell_its_outcome(sim: Simulation, lost: str) -> None:
    losses = {ApiKey.END_TXN: lost}
    async with lossy_client(losses) as k:
        orders = await created(k, "orders")
        invoices = await created(k, "invoices")
        await orders.send(1)
        async for tx in orders.process(group="g", until_end=True):
            await tx.send(invoices, 1)
            asyncio.get_running_loop().call_later(59, losses.clear)  # the producer gives up after 60 s
        await sim.elapse(0.5)
        assert await sim.values(invoices) == [1]


@pytest.mark.long
@healthy
async def test_commits_that_keep_failing_end_the_loop() -> None:
    losses = {}
    async with lossy_client(losses, delivery_timeout_ms=1000) as k:
        orders = await created(k, "orders")
        await orders.send(1)
        losses[ApiKey.INIT_PRODUCER_ID] = "request"
        with pytest.raises(kraft.UnreachableError, match="Group 'g' cannot commit"):
            _ = [tx async for tx in orders.process(group="g")]


@healthy
async def test_the_coordinator_refuses_a_member_that_missed_its_expulsion(sim: Simulation) -> None:
    losses = {}
    async with lossy_client(losses, **GROUPS) as zombie, kraft.connect("localhost:9092", **GROUPS) as k:
        orders = await created(k, "orders")
        invoices = await created(k, "invoices")
        await orders.send(1)
        async with zombie.topic("orders").process(group="g") as processor:
            stale = await anext(processor)
            await stale.send(zombie.topic("invoices", value=int), -1)
            losses[ApiKey.HEARTBEAT] = "request"
            async for tx in orders.process(group="g", until_end=True):
                await tx.send(invoices, 1)
            asyncio.get_running_loop().call_later(1, losses.clear)
            with pytest.raises(kraft.CommitFailedError):
                await stale.commit()
        assert await sim.values(invoices) == [1]


@healthy
async def test_a_new_relay_fences_the_old_relay_and_repeats_nothing(sim: Simulation) -> None:
    losses = {}
    async with (
        lossy_client(losses, **GROUPS) as zombie,
        # One batch in each fetch separates a delivered record from its tombstone.
        kraft.connect("localhost:9092", max_partition_fetch_bytes=1, **GROUPS) as k,
    ):
        orders = await created(zombie, "orders")
        for delay in (1, 6):
            await orders.send(delay, after=delay)
        await sim.elapse(2)
        losses |= {ApiKey.HEARTBEAT: "request", ApiKey.JOIN_GROUP: "request"}
        async with running(k.topic("orders").deliver_delayed()):
            await sim.elapse(5)
        assert await sim.values(orders) == [1, 6]


@pytest.mark.parametrize("lost", ["request", "response"])
@healthy
async def test_a_client_that_was_disconnected_does_not_fence_its_successor(
    sim: Simulation, lost: str
) -> None:
    async def write(k: kraft.Client, number: int) -> None:
        async with k.transaction() as tx:
            await tx.send(await created(k, "ledger"), number)

    async def disconnect() -> None:
        losses[ApiKey.END_TXN] = lost
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(write(old, 0), 1)
        losses.clear()

    losses = {}
    async with (
        lossy_client(losses, transactional_id="only") as old,
        kraft.connect("localhost:9092", transactional_id="only") as new,
    ):
        await disconnect()
        await write(old, 1)
        await disconnect()
        await write(new, 2)
        with pytest.raises(kraft.ProducerFencedError):
            await write(old, -1)
        await write(new, 3)
        await sim.elapse(0.5)
        assert [each for each in await sim.values(await created(new, "ledger")) if each] == [1, 2, 3]


@pytest.mark.long
@pytest.mark.parametrize("lost", [ApiKey.END_TXN, ApiKey.INIT_PRODUCER_ID])
@healthy
async def test_a_deleted_input_does_not_count_as_committed(sim: Simulation, lost: ApiKey) -> None:
    async def delete_input() -> None:
        await sim.elapse(59)  # the producer gives up after 60 s
        await orders.delete()
        await created(k, "orders")
        losses.clear()

    async def bill() -> None:
        async with orders.process(group="g") as processor, running(delete_input()):
            tx = await anext(processor)
            await tx.send(invoices, 1)
            losses[lost] = "request"
            await tx.commit()

    losses = {}
    async with lossy_client(losses) as k:
        orders = await created(k, "orders")
        invoices = await created(k, "invoices")
        await orders.send(1)
        if lost is ApiKey.END_TXN:
            with pytest.raises(kraft.OutcomeUnknownError, match="input topic was deleted"):
                await bill()
        else:
            await bill()
            await sim.elapse(0.5)
            assert await sim.values(invoices) == [1]


@pytest.mark.long
@healthy
async def test_offsets_from_before_a_seek_back_do_not_count_as_committed(sim: Simulation) -> None:
    async def handler(record) -> None:
        losses[ApiKey.END_TXN] = "request"
        asyncio.get_running_loop().call_later(59, losses.clear)  # the producer gives up after 60 s
        raise ValueError

    async def rewind(partitions) -> None:
        await records.seek(0, *partitions)

    losses = {}
    async with lossy_client(losses) as k:
        orders = await created(k, "orders")
        await created(k, "failed")
        await orders.send(1)
        _ = [tx async for tx in orders.process(group="g", until_end=True)]
        records = orders.read(group="g", dead_letter="failed", on_assigned=rewind)
        with pytest.raises(kraft.OutcomeUnknownError, match="seek"):
            async with records:
                await records.handle(handler, until_end=True)
