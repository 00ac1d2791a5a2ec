"""A client with a topic of numbers. Closing the client must leave no task behind."""

import asyncio
from collections.abc import AsyncIterator

import pytest

import kraft


@pytest.fixture
async def k(bootstrap: str) -> AsyncIterator[kraft.Client]:
    async with kraft.connect(bootstrap, fetch_max_wait_ms=20) as client:
        yield client
    assert asyncio.all_tasks() == {asyncio.current_task()}


@pytest.fixture
async def numbers(k: kraft.Client, name: str) -> kraft.Topic:
    """One partition with the values 0 to 4."""
    topic = k.topic(name, value=int)
    await topic.create(partitions=1)
    await topic.send_many(range(5))
    return topic
