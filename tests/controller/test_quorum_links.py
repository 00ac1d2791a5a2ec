"""Messages from another voter, which may briefly have several links."""

from kraft.server.controller.quorum_links import RAFT, TransportLinks
from kraft.server.quorum.links import RaftMessage
from kraft.server.transport.handshake import Identity, PeerSession
from kraft.server.transport.limits import DEFAULT_LIMITS
from kraft.server.transport.server.handlers import Handlers
from kraft.server.transport.server.link import Link


class Driver:
    """Keeps the messages. These tests have no outgoing links."""

    def __init__(self) -> None:
        self.received: list[RaftMessage] = []

    def link_opened(self, peer: int) -> None:
        raise AssertionError(peer)

    link_closed = link_opened

    def receive(self, peer: int, message: RaftMessage) -> None:
        self.received.append(message)

    def refuses(self, peer: int) -> bool:
        return False


async def test_what_is_left_in_a_link_after_its_peer_dialled_anew_is_dropped() -> None:
    handlers = Handlers(DEFAULT_LIMITS, on_bug=lambda error: None)
    driver = Driver()
    TransportLinks(lambda: driver).register(handlers)
    received = driver.received
    closed: list[str] = []

    def link(name: str) -> Link:
        return Link(PeerSession(name.encode(), b"", Identity(2, "a-cluster")), lambda: closed.append(name))

    old = link("old")
    new = link("new")
    for number, each in enumerate((old, new, old, new)):
        handlers.notifications[RAFT](each, {"number": number})
    assert [message["number"] for message in received] == [0, 1, 3]
    assert closed == ["old"]
    await old.ended()
    handlers.notifications[RAFT](new, {"number": 4})
    assert closed == ["old"]


async def test_a_second_process_with_the_same_vote_is_ignored_while_the_first_is_there() -> None:
    handlers = Handlers(DEFAULT_LIMITS, on_bug=lambda error: None)
    driver = Driver()
    TransportLinks(lambda: driver).register(handlers)
    received = driver.received
    closed: list[str] = []

    def link(name: str) -> Link:
        identity = Identity(2, "a-cluster", "controller", name)
        return Link(PeerSession(name.encode(), b"", identity), lambda: closed.append(name))

    original = link("original")
    copy = link("copy")
    for number, each in enumerate((original, copy, original, copy)):
        handlers.notifications[RAFT](each, {"number": number})
    assert [message["number"] for message in received] == [0, 2]
    assert closed == ["copy"]
    await copy.ended()
    await original.ended()
    handlers.notifications[RAFT](link("successor"), {"number": 4})
    assert received[-1] == {"number": 4}
