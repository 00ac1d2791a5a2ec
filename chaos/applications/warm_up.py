"""Imports the SDK and compiles the usual codecs once, before the processes of the histories are forked."""

from __future__ import annotations

import logging

from chaos.applications.history import ApplicationHistory
from kraft.sdk.client import connect
from kraft.testing.virtual.simulation import Simulation, SimulationOptions


def warm_up() -> None:
    """Run a short history without faults."""
    logging.disable()
    options = SimulationOptions(frozenset(), duration=0, timeout=30, brokers=2, controllers=1, config={})
    ApplicationHistory(0, options).run_test(_send_and_read)
    logging.disable(logging.NOTSET)


async def _send_and_read(_: Simulation) -> None:
    async with connect("any-broker:9092") as client:
        topic = client.topic("warm-up", value=int)
        await topic.create()
        await topic.send(0)
        async with topic.read(group="warm-up") as records:
            await anext(records)
        async with client.transaction() as transaction:
            await transaction.send(topic, 1)
        async for step in topic.process(group="warm-up"):
            if step.record.value == 2:  # the first transaction has committed
                break
            await step.send(topic, 2)
