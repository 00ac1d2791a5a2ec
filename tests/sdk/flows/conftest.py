"""A client with two topics of numbers. Closing the client must leave no task behind."""

import asyncio
from collections.abc import AsyncIterator

import pytest

import kraft


@pytest.fixture
async def k(bootstrap: str) -> AsyncIterator[kraft.Client]:
    async with kraft.connect(bootstrap) as client:
        yield client
    assert asyncio.all_tasks() == {asyncio.current_task()}


@pytest.fixture
async def orders(k: kraft.Client, name: str) -> kraft.Topic:
    topic = k.topic(name, value=int, key=str)
    await topic.create(partitions=1)
    return topic


@pytest.fixture
async def invoices(k: kraft.Client, name: str) -> kraft.Topic:
    topic = k.topic(f"{name}.invoices", value=int, key=str)
    await topic.create(partitions=1)
    return topic
