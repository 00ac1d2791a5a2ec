import asyncio
import contextlib
from collections.abc import AsyncIterator

import pytest
from alerts import Reading, serve

import kraft
from kraft.testing import Cluster


@pytest.fixture
async def k(kafka: Cluster) -> AsyncIterator[kraft.Client]:
    """A client, while the service runs."""
    await kafka.topic("readings")
    await kafka.topic("alerts")
    service = asyncio.create_task(serve(kafka.bootstrap_servers))
    async with kraft.connect(kafka.bootstrap_servers) as client:
        yield client
    service.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await service


async def test_only_a_hot_sensor_causes_an_alert(k: kraft.Client) -> None:
    await k.topic("readings", value=Reading).send_many([Reading("hall", 21.0), Reading("boiler", 95.0)])
    async with asyncio.timeout(60), k.topic("alerts", value=str).read() as alerts:
        assert (await anext(alerts)).value == "boiler is at 95 °C"


async def test_alerts_continue_after_a_broker_dies(kafka: Cluster, k: kraft.Client) -> None:
    readings = k.topic("readings", value=Reading)
    async with asyncio.timeout(60), k.topic("alerts", value=str).read() as alerts:
        await readings.send(Reading("boiler", 95.0))
        await anext(alerts)
        kafka.leader("readings").kill()
        await readings.send(Reading("oven", 250.0))
        async for alert in alerts:  # at least once: the first alert may come again
            if alert.value == "oven is at 250 °C":
                break
