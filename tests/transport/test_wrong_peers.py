"""A name has led a controller's link to another cluster's node, and then leads to the right node again."""

import socket
from collections.abc import Callable
from typing import Any

import pytest

from kraft.process import name_lookups
from kraft.server.controller.quorum_links import RAFT, TransportLinks
from kraft.server.quorum.links import RaftMessage
from kraft.server.transport import Peer, PeerOptions
from kraft.server.transport.client import client
from tests.waiting import until

pytestmark = pytest.mark.linux

RIGHT = "0a" * 16
STRANGER = "0b" * 16
NAME = "voter.invalid"


class Voter:
    """Refuses the peers whose last message was from another quorum, as the driver does."""

    def __init__(self, quorum: str) -> None:
        self._quorum = quorum
        self._last: dict[int, RaftMessage] = {}
        self.links = TransportLinks(lambda: self)

    def link_opened(self, peer: int) -> None:
        """Nothing to do."""

    link_closed = link_opened

    def receive(self, peer: int, message: RaftMessage) -> None:
        self._last[peer] = message

    def refuses(self, peer: int) -> bool:
        return bool(self._last[peer]["quorum"] != self._quorum)


@pytest.mark.parametrize("sign", ["the stranger refuses", "the stranger calls", "the right node calls"])
async def test_any_sign_of_a_wrong_peer_ends_the_link(
    loopback: Any, monkeypatch: pytest.MonkeyPatch, sign: str
) -> None:
    hosts = {NAME: "127.0.0.2"}
    look_up = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda host, *rest: look_up(hosts.get(host, host), *rest))
    monkeypatch.setattr(name_lookups, "_LOOKUPS", {})
    assert client.DISTRUSTED_FOR >= name_lookups.CACHE_SECONDS
    own = loopback.client_id
    other = loopback.server_id
    ours = Voter("ours")
    stranger = Voter("theirs")
    servers = [loopback.server(incarnation=each) for each in (RIGHT, STRANGER)]
    own_server = loopback.server(node_id=own)
    stranger.links.register(servers[1].handlers)
    ours.links.register(own_server.handlers)
    port = await servers[0].start("127.0.0.1", 0)
    await servers[1].start("127.0.0.2", port)
    own_port = await own_server.start("127.0.0.1", 0)

    def make_peer(_: int, address: tuple[str, int], up: Callable[[], None], down: Callable[[], None]) -> Peer:
        return loopback.peer(port, address=address, on_up=up, on_down=down)

    ours.links.follow({other: (NAME, port)}, make_peer)
    link = ours.links.peers[other]
    await until(lambda: link.reached_incarnation, lambda at: at == STRANGER)
    hosts[NAME] = "127.0.0.1"
    if sign == "the stranger refuses":
        assert ours.links.send(other, {"quorum": "ours"})
    else:
        incarnation, quorum = (STRANGER, "theirs") if sign == "the stranger calls" else (RIGHT, "ours")
        options = PeerOptions(incarnation=incarnation)
        caller = await loopback.connect(own_port, options, self_id=other, peer_id=own)
        assert caller.notify(RAFT, {"quorum": quorum})
    await until(lambda: link.reached_incarnation, lambda at: at == RIGHT)
