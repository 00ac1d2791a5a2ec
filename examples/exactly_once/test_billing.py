import asyncio

from billing import Invoice, Order, serve

import kraft
from kraft.testing import Cluster, Simulation, simulated


async def test_a_restarted_service_bills_no_order_again(kafka: Cluster) -> None:
    async with asyncio.timeout(60), kraft.connect(kafka.bootstrap_servers) as k:
        orders = k.topic(await kafka.topic("orders"), value=Order)
        async with k.topic(await kafka.topic("invoices"), value=Invoice).read() as invoices:
            for number in (1, 2):
                await orders.send(Order(number, quantity=3, unit_cents=250))
                async with asyncio.TaskGroup() as tasks:
                    service = tasks.create_task(serve(kafka.bootstrap_servers))
                    assert (await anext(invoices)).value == Invoice(number, 750)
                    service.cancel()


@simulated(histories=4)
async def test_each_order_is_billed_once_through_crashes(sim: Simulation) -> None:
    async with kraft.connect("localhost:9092") as k:
        orders = k.topic("orders", value=Order)
        invoices = k.topic("invoices", value=Invoice)
        await orders.create(partitions=2)
        sim.service(lambda: serve("localhost:9092"), instances=2)
        for number in range(10):
            await orders.send(Order(number, quantity=1, unit_cents=100), key=number)
            await sim.elapse(0.3)
        await sim.settle()
        assert sorted(invoice.order_id for invoice in await sim.values(invoices)) == list(range(10))
