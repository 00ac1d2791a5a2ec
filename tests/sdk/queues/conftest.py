"""A client of a broker with share groups, and a topic of numbers. The client must leave no task behind."""

import asyncio
from collections.abc import AsyncIterator

import pytest

import kraft


@pytest.fixture
async def has_queues(bootstrap: str) -> bool:
    async with kraft.connect(bootstrap) as client:
        cluster = client.runtime.cluster
        return bool((await cluster.connection(min(cluster.brokers))).features.get("share.version"))


@pytest.fixture
def servers(bootstrap: str, has_queues: bool) -> str:
    if not has_queues:
        pytest.skip("the broker lacks share groups")
    return bootstrap


@pytest.fixture
async def k(servers: str) -> AsyncIterator[kraft.Client]:
    before = asyncio.all_tasks()
    async with kraft.connect(servers, fetch_max_wait_ms=50) as client:
        yield client
    assert asyncio.all_tasks() - before <= {asyncio.current_task()}


@pytest.fixture
async def jobs(k: kraft.Client, name: str) -> kraft.Topic[str, int]:
    topic = k.topic(name, value=int, key=str)
    await topic.create(partitions=1)
    return topic
