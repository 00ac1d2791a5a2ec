"""In a large cluster, links between brokers open on demand, and rest."""

import asyncio
import socket
from collections.abc import AsyncIterator, Callable
from typing import Any

import pytest

from kraft.server.broker.cluster.broker_links import DIALS_AT_ONCE, FEW_BROKERS, BrokerLinks
from kraft.server.transport import (
    CallResult,
    Limits,
    NodeServer,
    Peer,
    PeerOptions,
    PeerUnavailable,
    handshake,
)
from kraft.server.transport.client import first_dial
from kraft.server.transport.keepalive import CLIENT_PROBES_AFTER, RESTING_DEAD_AFTER
from kraft.server.transport.server import server as server_module
from metadata.image import EMPTY_IMAGE
from metadata.records import BrokerRegistrationChangeRecord
from metadata.replay import replay
from tests.broker.cluster.test_broker_links import registered
from tests.waiting import PATIENCE, until

LIMITS = Limits(dead_after=PATIENCE)


class Cluster:
    """The links of broker 1. Only broker 2 runs."""

    def __init__(self) -> None:
        self.peers: dict[int, Peer] = {}
        self.links = BrokerLinks(1, self._make_peer, 0.5, asyncio.get_running_loop().time)
        self.image = EMPTY_IMAGE
        self.server = NodeServer(2, "cluster", b"secret", limits=LIMITS)
        self.server.handlers.handle("echo", lambda _link, value: CallResult(value))

    def _make_peer(
        self, broker_id: int, address: tuple[str, int], up: Callable[[], None], down: Callable[[], None]
    ) -> Peer:
        peer = Peer(1, "cluster", b"secret", broker_id, address, on_up=up, on_down=down)
        self.peers[broker_id] = peer
        return peer.configure(PeerOptions(limits=LIMITS))

    def grow(self, brokers: int, port: int) -> None:
        for broker_id in range(len(self.image.brokers) + 1, brokers + 1):
            self.image = registered(self.image, broker_id, port)
        self.links.metadata_received(self.image)

    def set_fenced(self, broker_id: int, fenced: bool) -> None:
        record = BrokerRegistrationChangeRecord(broker_id, self.image.brokers[broker_id].epoch, fenced=fenced)
        self.image = replay(self.image, [record], self.image.next_offset)
        self.links.metadata_received(self.image)

    async def echo(self, broker_id: int = 2) -> object:
        peer = self.links.peer(broker_id)
        assert peer is not None
        return (await peer.call("echo", 7, timeout=PATIENCE)).value

    def servers_patience(self) -> float:
        (keepalive,) = self.server._keepalives.values()
        return keepalive._dead_after


@pytest.fixture
async def cluster() -> AsyncIterator[Cluster]:
    cluster = Cluster()
    cluster.grow(2, await cluster.server.start("127.0.0.1", 0))
    try:
        await until(lambda: cluster.peers[2].connected)
        yield cluster
    finally:
        await cluster.links.close()
        await cluster.server.close()


@pytest.fixture
def closed_port() -> Any:
    with socket.socket() as unheard:
        unheard.bind(("127.0.0.1", 0))
        yield unheard.getsockname()[1]


@pytest.mark.linux
async def test_a_link_rests_on_both_ends_once_the_cluster_is_large(
    cluster: Cluster, closed_port: int
) -> None:
    cluster.grow(FEW_BROKERS, closed_port)
    assert len(cluster.peers) == FEW_BROKERS - 1
    await cluster.echo()
    assert cluster.servers_patience() == PATIENCE
    cluster.grow(FEW_BROKERS + 1, closed_port)
    await cluster.echo()
    assert cluster.servers_patience() == RESTING_DEAD_AFTER
    state: Any = cluster.peers[2]._state
    probed = state.connection._socket.get_extra_info("socket")
    assert probed.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
    assert probed.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE) == CLIENT_PROBES_AFTER
    probes = probed.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) / 1000 - CLIENT_PROBES_AFTER
    assert (1 - 0.95**2) ** probes < 1e-3, "a packet loss of 5 % rarely breaks the link"


async def test_a_link_to_a_system_without_probes_does_not_rest(
    cluster: Cluster, closed_port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delitem(server_module._OFFERS, handshake.REST_HEADER, raising=False)
    (old_link,) = cluster.server.links
    old_link.close()
    await until(lambda: old_link.closed and cluster.server.links and cluster.peers[2].connected)
    cluster.grow(FEW_BROKERS + 1, closed_port)
    await until(cluster.echo, despite=(PeerUnavailable,))
    assert not cluster.peers[2].is_resting
    assert cluster.servers_patience() == PATIENCE


async def test_a_link_opens_at_its_first_call_which_waits_for_it() -> None:
    cluster = Cluster()
    cluster.grow(100, await cluster.server.start("127.0.0.1", 0))
    try:
        assert not cluster.peers
        assert await cluster.echo() == 7
        assert list(cluster.peers) == [2]
    finally:
        await cluster.links.close()
        await cluster.server.close()


async def test_a_link_is_unreachable_only_after_a_failed_dial(cluster: Cluster, closed_port: int) -> None:
    cluster.grow(100, closed_port)
    cluster.links.watch([2, 50])
    assert not list(cluster.links.unreachable())
    with pytest.raises(PeerUnavailable):
        await cluster.echo(50)
    assert list(cluster.links.unreachable()) == [50]


async def test_only_a_few_first_dials_run_at_once(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(first_dial, "LONGEST_TURN", PATIENCE)
    callers: list[asyncio.StreamWriter] = []
    silent = await asyncio.start_server(lambda _, writer: callers.append(writer), "127.0.0.1", 0)
    cluster.grow(20, silent.sockets[0].getsockname()[1])
    cluster.links.watch(range(3, 21))
    await until(lambda: len(callers) >= DIALS_AT_ONCE)
    assert sum(peer._dialling is not None for peer in cluster.peers.values()) == DIALS_AT_ONCE
    await cluster.links.close()
    for writer in callers:
        writer.close()
    silent.close()


@pytest.mark.linux
async def test_fencing_ends_the_calls_to_a_broker_that_hangs(cluster: Cluster, closed_port: int) -> None:
    called = asyncio.Event()

    async def hang(*_: object) -> CallResult:
        called.set()
        return await asyncio.Future()

    cluster.server.handlers.handle("hang", hang)
    cluster.grow(100, closed_port)
    calling = asyncio.create_task(cluster.peers[2].call("hang", None, timeout=PATIENCE))
    await called.wait()
    cluster.set_fenced(2, True)
    with pytest.raises(PeerUnavailable):
        await calling


async def test_a_fenced_broker_is_dialled_at_once_when_it_is_back(
    cluster: Cluster, closed_port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kraft.server.transport.client.client.RARE_REDIAL", 4 * PATIENCE)
    cluster.grow(100, closed_port)
    address = cluster.peers[2].address
    await cluster.server.close()
    cluster.set_fenced(2, True)
    await until(lambda: f"{address[1]}: " in str(cluster.peers[2].last_error))
    cluster.server = NodeServer(2, "cluster", b"secret", limits=LIMITS)
    await cluster.server.start(*address)
    cluster.set_fenced(2, False)
    await until(lambda: cluster.peers[2].connected)
