"""Writes exactly one invoice for each order, until Ctrl-C: `python billing.py`."""

import asyncio
import contextlib
import os
from dataclasses import dataclass

import kraft


@dataclass
class Order:
    id: int
    quantity: int
    unit_cents: int


@dataclass
class Invoice:
    order_id: int
    cents: int


async def serve(servers: str) -> None:
    async with kraft.connect(servers, client_id="billing") as k:
        orders = k.topic("orders", value=Order)
        invoices = k.topic("invoices", value=Invoice)
        await orders.create(exist_ok=True)
        await invoices.create(exist_ok=True)
        async for tx in orders.process(group="billing", wait_for_topics=True):
            order = tx.record.value
            await tx.send(invoices, Invoice(order.id, order.quantity * order.unit_cents), key=order.id)


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(serve(os.environ.get("BOOTSTRAP_SERVERS", "localhost:9092")))
