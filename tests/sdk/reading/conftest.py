"""A client, a filled topic, and the options of a group member in each protocol."""

import asyncio
import threading
from collections.abc import AsyncIterator

import pytest

import kraft


@pytest.fixture
async def k(bootstrap: str) -> AsyncIterator[kraft.Client]:
    """A client that must leave no task and no heartbeat thread behind."""
    before = asyncio.all_tasks()
    async with kraft.connect(bootstrap, fetch_max_wait_ms=20, heartbeat_interval_ms=50) as client:
        yield client
    assert asyncio.all_tasks() - before <= {asyncio.current_task()}
    for thread in threading.enumerate():
        if thread.name == "kraft-heartbeat":
            thread.join(20)
            assert not thread.is_alive()


@pytest.fixture
async def numbers(k: kraft.Client, name: str) -> kraft.Topic[str, int]:
    """Two partitions. Partition 0 has the values 0 to 9, partition 1 is empty."""
    topic = k.topic(name, value=int, key=str)
    await topic.create(partitions=2)
    await topic.send_many(range(10), partition=0)
    return topic


@pytest.fixture
async def has_consumer_protocol(k: kraft.Client) -> bool:
    cluster = k.runtime.cluster
    return bool((await cluster.connection(min(cluster.brokers))).features.get("group.version"))


@pytest.fixture(params=["consumer", "classic"])
def member(request: pytest.FixtureRequest, name: str, has_consumer_protocol: bool) -> kraft.ReadOptions:
    if request.param == "consumer" and not has_consumer_protocol:
        pytest.skip("the broker lacks KIP-848")
    return {"group": name, "group_protocol": request.param}
