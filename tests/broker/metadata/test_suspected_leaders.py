"""Responses to each kind of client while a lost leader's successor is being elected."""

import asyncio
from collections.abc import AsyncIterator, Callable
from typing import Any
from uuid import UUID

import pytest

from kraft.server.broker.cluster.broker_links import PING, BrokerLinks
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.broker.metadata.suspected_leaders import SuspectedLeaders
from kraft.server.broker.network.session import ClientSession
from kraft.server.transport import NodeServer, Peer
from kraft.server.transport.messages import CallResult
from metadata.image import EMPTY_IMAGE, MetadataImage
from metadata.records import Endpoint, PeerEndpoint, RegisterBrokerRecord
from metadata.replay import replay

CLUSTER = "cluster"
SECRET = b"a secret of thirty-two bytes ...."
LIBRDKAFKA = ("confluent-kafka-python", "2.16.1-rdkafka-2.16.0")
JAVA = ("apache-kafka-java", "4.2.0")
TIMEOUT = 10.0


def known_as(software: tuple[str, str]) -> ClientSession:
    return ClientSession("PLAINTEXT", software=software)


class Cluster:
    """Broker 1, whose metadata names broker 2 as leader, and a stub of broker 2 for the links."""

    def __init__(self) -> None:
        self.metadata = MetadataCache()
        self._links: asyncio.Queue[bool] = asyncio.Queue()
        self.broker_links = BrokerLinks(1, self._make_peer, 60.0, asyncio.get_running_loop().time)
        self.suspected = SuspectedLeaders(self.broker_links, self.metadata)
        self._leader = 2
        self._server: NodeServer | None = None
        self._port = 0
        self.pings = 0

    def _pinged(self, *_: object) -> CallResult:
        self.pings += 1
        return CallResult(None)

    def _make_peer(
        self, broker_id: int, address: tuple[str, int], up: Callable[[], None], down: Callable[[], None]
    ) -> Peer:
        def is_up() -> None:
            up()
            self._links.put_nowait(True)

        def is_down() -> None:
            down()
            self._links.put_nowait(False)

        return Peer(1, CLUSTER, SECRET, broker_id, address, on_up=is_up, on_down=is_down)

    async def until_link(self, is_up: bool) -> None:
        async with asyncio.timeout(TIMEOUT):
            while await self._links.get() != is_up:
                pass

    async def start(self) -> None:
        self._server = NodeServer(2, CLUSTER, SECRET, on_bug=pytest.fail)
        self._server.handlers.handle(PING, self._pinged)
        self._port = await self._server.start("127.0.0.1", self._port)
        node = PeerEndpoint("127.0.0.1", self._port)
        endpoints = (Endpoint("PLAINTEXT", "127.0.0.1", 9092),)
        epoch = EMPTY_IMAGE.next_offset
        record = RegisterBrokerRecord(2, UUID(int=1), epoch, endpoints, node, fenced=False)
        self.broker_links.metadata_received(replay(EMPTY_IMAGE, [record], epoch))
        await self.until_link(True)

    async def kill(self) -> None:
        assert self._server is not None
        await self._server.close()
        await self.until_link(False)

    def elect(self, leader: int) -> None:
        self._leader = leader
        self.metadata.publish(MetadataImage())

    def asks(self, client: ClientSession | None) -> asyncio.Task[None]:
        return asyncio.ensure_future(self.suspected.replaced(lambda: {self._leader}, client))

    async def close(self) -> None:
        await self.broker_links.close()
        if self._server is not None:
            await self._server.close()


@pytest.fixture
async def cluster() -> AsyncIterator[Cluster]:
    cluster = Cluster()
    try:
        await cluster.start()
        yield cluster
    finally:
        await cluster.close()


async def in_time(task: asyncio.Task[None]) -> None:
    async with asyncio.timeout(TIMEOUT):
        await task


async def undecided(task: asyncio.Task[None]) -> bool:
    for _ in range(50):
        await asyncio.sleep(0)
    return not task.done()


@pytest.mark.parametrize("client", [JAVA, ("unknown", "unknown"), None])
async def test_a_response_waits_for_the_successor(cluster: Cluster, client: tuple[str, str] | None) -> None:
    connection = None if client is None else known_as(client)
    await in_time(cluster.asks(connection))
    await cluster.kill()
    asked = cluster.asks(connection)
    assert await undecided(asked)
    cluster.elect(3)
    await in_time(asked)


@pytest.mark.parametrize(("leaders", "pings"), [({2}, 1), ({2, 3}, 0)])
async def test_a_request_calls_at_most_one_broker(cluster: Cluster, leaders: set[int], pings: int) -> None:
    await in_time(asyncio.ensure_future(cluster.suspected.replaced(lambda: leaders)))
    assert cluster.pings == pings


async def test_a_link_that_has_just_ended_counts_before_it_is_cleaned_up(cluster: Cluster) -> None:
    peer: Any = cluster.broker_links.peer(2)
    peer._state.connection._frames.eof_received()
    asked = cluster.asks(None)
    assert await undecided(asked)
    cluster.elect(3)
    await in_time(asked)


async def test_librdkafka_is_notified_of_the_loss_once_and_then_of_the_successor(cluster: Cluster) -> None:
    """Notified of both at once, librdkafka may leave the partition leaderless until its timer fires."""
    connection = known_as(LIBRDKAFKA)
    other = known_as(LIBRDKAFKA)
    await in_time(cluster.asks(connection))
    await cluster.kill()
    assert cluster.suspected.suspects(2)
    await in_time(cluster.asks(connection))
    asked = cluster.asks(connection)
    assert await undecided(asked)
    await in_time(cluster.asks(other))
    cluster.elect(3)
    await in_time(asked)


async def test_librdkafka_is_notified_of_the_next_loss_too(cluster: Cluster) -> None:
    connection = known_as(LIBRDKAFKA)
    await cluster.kill()
    await in_time(cluster.asks(connection))
    await cluster.start()
    assert not cluster.suspected.suspects(2)
    await cluster.kill()
    await in_time(cluster.asks(connection))
    asked = cluster.asks(connection)
    assert await undecided(asked)
    cluster.elect(3)
    await in_time(asked)
