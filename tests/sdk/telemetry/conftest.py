"""A client with telemetry and a topic of numbers. Closing the client must leave no task behind."""

import asyncio
from collections.abc import AsyncIterator

import pytest

import kraft
from tests.sdk.telemetry.recorded import Recorded


@pytest.fixture
def recorded() -> Recorded:
    return Recorded()


@pytest.fixture
async def k(bootstrap: str, recorded: Recorded) -> AsyncIterator[kraft.Client]:
    async with kraft.connect(bootstrap, telemetry=recorded.telemetry, client_id="shop") as client:
        yield client
    assert asyncio.all_tasks() == {asyncio.current_task()}


@pytest.fixture
async def orders(k: kraft.Client, name: str) -> kraft.Topic:
    topic = k.topic(name, value=int, key=str)
    await topic.create(partitions=1)
    return topic
