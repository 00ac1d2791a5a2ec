"""A gateway in front of the shared broker, and a topic behind that gateway."""

import logging
from collections.abc import AsyncIterator, Callable

import pytest

import kraft
from tests.sdk.citizen.gateway import Gateway


@pytest.fixture
async def gateway(kraft_bootstrap: str) -> AsyncIterator[Gateway]:
    gateway = Gateway(kraft_bootstrap)
    await gateway.start()
    yield gateway
    await gateway.stop()


@pytest.fixture
async def k(gateway: Gateway, name: str) -> AsyncIterator[kraft.Client]:
    async with kraft.connect(gateway.address, client_id=name, fetch_max_wait_ms=50) as client:
        yield client


@pytest.fixture
async def numbers(k: kraft.Client, name: str) -> kraft.Topic:
    """A topic of one partition, with the values 0, 1 and 2."""
    topic = k.topic(name, value=int)
    await topic.create(partitions=1)
    await topic.send_many(range(3))
    return topic


@pytest.fixture
def logged(caplog: pytest.LogCaptureFixture, name: str) -> Callable[..., list[str]]:
    """The lines of the client `k` in one logger, from a level on."""
    caplog.set_level(logging.DEBUG, "kraft.client")
    return lambda logger, level=logging.INFO: [
        each.getMessage()
        for each in caplog.records
        if (each.name, getattr(each, "client_id", "")) == (f"kraft.client.{logger}", name)
        and each.levelno >= level
    ]
