"""A pytest plugin whose fixture `kafka` is a running Apache Kafka broker, for examples and snippets."""

import asyncio
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

from kraft.client.cluster import ClusterClient
from kraft.testing.real.cleaning import clean
from kraft.testing.real.cluster import TopicName
from kraft.testing.real.layout import config_texts
from kraft.testing.real.stored_values import stored_values
from tests.waiting import PatientObserver


class UnharmedBroker:
    """The only broker has no successor, so a test that kills a leader runs without its fault."""

    def kill(self) -> None:
        pass


class ApacheCluster:
    """The part of `kraft.testing.Cluster` that the examples use. Every topic has one replica."""

    def __init__(self, bootstrap_servers: str) -> None:
        self.bootstrap_servers = bootstrap_servers

    def reset(self) -> None:
        self._run(lambda observer: clean(observer, [1]))

    def topic(self, name="test-topic", *, partitions=1, replicas=1, config=None) -> TopicName:
        configs = config_texts(config)
        self._run(lambda observer: observer.admin.create_topic(name, partitions=partitions, configs=configs))
        self._run(lambda observer: observer.until_in_sync(name))
        return TopicName(name)

    def values(self, topic, *, value=None) -> list:
        return stored_values({"bootstrap_servers": self.bootstrap_servers}, topic, value)

    def leader(self, topic: str) -> UnharmedBroker:
        return UnharmedBroker()

    def _run(self, work: Callable[[PatientObserver], Awaitable[None]]) -> None:
        async def connected() -> None:
            async with ClusterClient(self.bootstrap_servers) as client:
                observer = PatientObserver(client)
                await observer.until(lambda: observer.all_report_in_sync([1]))
                await work(observer)

        with ThreadPoolExecutor(1) as thread:
            thread.submit(asyncio.run, connected()).result()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--apache", help="host:port of a broker whose topics and groups may all be deleted")


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Leave out the tests of the kit's own secure cluster, whose users this broker does not have."""
    items[:] = [
        each for each in items if not any(mark.kwargs.get("secure") for mark in each.iter_markers("kafka"))
    ]


@pytest.fixture
def kafka(request: pytest.FixtureRequest) -> ApacheCluster:
    cluster = ApacheCluster(request.config.getoption("--apache"))
    cluster.reset()
    return cluster


@pytest.fixture(scope="session")
def kafka_session(request: pytest.FixtureRequest) -> ApacheCluster:
    return ApacheCluster(request.config.getoption("--apache"))
