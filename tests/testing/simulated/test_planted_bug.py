"""The simulation tells a correct exactly-once service from services with the classic mistakes."""

import pytest

import kraft
from kraft.testing import Simulation, SimulationError, simulated

pytestmark = pytest.mark.cluster


async def transactional() -> None:
    async with kraft.connect("localhost:9092") as k:
        async for tx in k.topic("orders", value=int).process(group="billing"):
            await tx.send(k.topic("invoices", value=int), tx.record.value)


async def commit_before_output() -> None:
    async with (
        kraft.connect("localhost:9092") as k,
        k.topic("orders", value=int).read(group="billing") as orders,
    ):
        async for order in orders:
            await orders.commit()
            await k.topic("invoices", value=int).send(order.value)


async def output_without_transaction() -> None:
    async with (
        kraft.connect("localhost:9092") as k,
        k.topic("orders", value=int).read(group="billing") as orders,
    ):
        async for order in orders:
            await k.topic("invoices", value=int).send(order.value)
            await orders.commit()


async def unacknowledged_output() -> None:
    async with (
        kraft.connect("localhost:9092") as k,
        k.topic("orders", value=int).read(group="billing") as orders,
    ):
        async for order in orders:
            await k.topic("invoices", value=int).send_soon(order.value)


async def each_order_is_billed_once(sim: Simulation, billing, may_double: bool = False) -> None:
    async with kraft.connect("localhost:9092") as k:
        orders = k.topic("orders", value=int)
        invoices = k.topic("invoices", value=int)
        await orders.create(partitions=2)
        await invoices.create()
        sim.service(billing)
        for number in range(10):
            await orders.send(number)
            await sim.elapse(0.3)
        await sim.settle()
        billed = await sim.values(invoices)
    assert set(billed) == set(range(10)), "lost"
    assert may_double or len(billed) == 10, "doubled"


@pytest.mark.parametrize(
    ("billing", "harm"),
    [
        (commit_before_output, "lost"),
        pytest.param(output_without_transaction, "doubled", marks=pytest.mark.long),
    ],
)
def test_a_planted_bug_is_found_and_replayed(billing, harm: str) -> None:
    with pytest.raises(SimulationError, match=f"AssertionError: {harm}") as found:
        simulated(histories=200)(each_order_is_billed_once)(billing)
    with pytest.raises(SimulationError) as replayed:
        simulated(seed=found.value.seed)(each_order_is_billed_once)(billing)
    assert str(replayed.value) == str(found.value)


@pytest.mark.long
def test_a_commit_that_passes_waiting_records_is_found_early() -> None:
    with pytest.raises(SimulationError, match=r"(?s)AssertionError: lost.*get stuck on their way"):
        simulated(histories=30)(each_order_is_billed_once)(unacknowledged_output, may_double=True)


@pytest.mark.parametrize("count", [10, pytest.param(50, marks=pytest.mark.long)])
def test_the_correct_service_passes(count: int) -> None:
    simulated(histories=count)(each_order_is_billed_once)(transactional)
