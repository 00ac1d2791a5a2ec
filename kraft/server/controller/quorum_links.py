"""The quorum's connections over the node-to-node transport (see `kraft.server.quorum.links`).

Each controller sends on its outgoing links and receives on its incoming links. A peer counts as connected
while the outgoing link is open. So the sending side detects a one-way network failure.

A name may lead to a node of another cluster for a while, even with the same cluster id. So a link is closed
when its messages are refused, and dialled again when another process than the dialled one calls as that peer.
"""

import asyncio
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Literal

from kraft.server.quorum.links import LinkListener, RaftMessage
from kraft.server.stepping.owned_tasks import OwnedTasks
from kraft.server.transport.client.client import DISTRUSTED_FOR, MakePeer, Peer
from kraft.server.transport.server.handlers import Handlers
from kraft.server.transport.server.link import Link

RAFT = "raft.message"

SentOrReceived = Literal["sent", "received"]


def is_another_process(one: Link, other: Link) -> bool:
    """Whether two links of one node id come from different processes."""
    return "" not in (one.peer_incarnation, other.peer_incarnation) and (
        one.peer_incarnation != other.peer_incarnation
    )


class TransportLinks:
    """Implements `QuorumLinks`. `follow` decides which peers have a link. `listener` returns the driver."""

    def __init__(self, listener: Callable[[], LinkListener]) -> None:
        self._listener = listener
        self.observers: list[Callable[[SentOrReceived, RaftMessage], None]] = []
        """Called with each message, for metrics."""
        self.peers: dict[int, Peer] = {}
        self.heard: set[int] = set()
        """The senders of messages since the owner last cleared this set."""
        self._incoming: dict[int, Link] = {}
        self._superseded: set[Link] = set()
        """Superseded links that are not closed yet."""
        self._refused: set[Link] = set()
        """Links from other quorums that are not closed yet."""
        self._closing = OwnedTasks()

    def register(self, handlers: Handlers) -> None:
        """Register the handler for messages from other controllers."""
        handlers.handle_notify(RAFT, self._received)

    def follow(self, addresses: Mapping[int, tuple[str, int]], make_peer: MakePeer) -> None:
        """Keep outgoing links to exactly these peers."""
        dropped = {
            peer_id: self.peers.pop(peer_id) for peer_id in sorted(self.peers.keys() - addresses.keys())
        }
        for peer_id, address in addresses.items():
            if peer_id in self.peers:
                self.peers[peer_id].address = address
            else:
                self._link_to(peer_id, address, make_peer)
        for peer_id, peer in dropped.items():
            self._closing.start(peer.close())
            if peer.connected:
                self._listener().link_closed(peer_id)

    def _link_to(self, peer_id: int, address: tuple[str, int], make_peer: MakePeer) -> None:
        def report() -> None:
            if self.peers.get(peer_id) is peer:  # a dropped link must not speak for its successor
                listener = self._listener()
                (listener.link_opened if peer.connected else listener.link_closed)(peer_id)

        peer = make_peer(peer_id, address, report, report)
        self.peers[peer_id] = peer
        peer.start()

    async def close(self) -> None:
        """Close all outgoing links."""
        for peer in tuple(self.peers.values()):
            await peer.close()
        await self._closing.wait()

    def notify(self, peer_id: int, method: str, value: object) -> bool:
        """Send any notification to a peer; False without a link."""
        return peer_id in self.peers and self.peers[peer_id].notify(method, value)

    def send(self, peer_id: int, message: RaftMessage) -> bool:
        """See `QuorumLinks`."""
        sent = self.notify(peer_id, RAFT, message)
        if sent:
            for observer in self.observers:
                observer("sent", message)
        return sent

    def connected(self) -> set[int]:
        """See `QuorumLinks`."""
        return {peer_id for peer_id, peer in self.peers.items() if peer.connected}

    def disconnect(self, peer_id: int) -> None:
        """See `QuorumLinks`."""
        link = self._incoming.get(peer_id)
        if link is not None:
            link.close()

    def _is_dialled(self, link: Link) -> bool:
        """Whether `link` comes from the process at the peer's address. Its clone may have called first."""
        peer = self.peers.get(link.peer_id)
        return peer is not None and peer.reached_incarnation == link.peer_incarnation

    def _received(self, link: Link, value: Any) -> None:
        if link in self._superseded:
            return
        known = self._incoming.get(link.peer_id)
        if known is not link:
            is_rival = known is not None and not known.closed and is_another_process(known, link)
            if is_rival and not self._is_dialled(link):
                # Two processes that share a vote would break the quorum. The likely cause is a restored copy.
                self._superseded.add(link)
                link.on_close(partial(self._superseded.discard, link))
                link.close()
                return
            # A reconnected peer uses its new link. Messages left on the old link would be out of order.
            if known is not None and not known.closed:
                self._superseded.add(known)
                known.on_close(partial(self._superseded.discard, known))
                known.close()
            self._incoming[link.peer_id] = link
            self._check_dialled(link)
        for observer in self.observers:
            observer("received", value)
        self.heard.add(link.peer_id)
        listener = self._listener()
        listener.receive(link.peer_id, value)
        if listener.refuses(link.peer_id) and link not in self._refused:
            self._part_from(link)

    def _check_dialled(self, link: Link) -> None:
        """Distrust the outgoing link if it leads to another process than `link` comes from."""
        peer = self.peers.get(link.peer_id)
        if peer and peer.reached_incarnation and link.peer_incarnation and not self._is_dialled(link):
            peer.distrust("another process has called with this node id")

    def _part_from(self, link: Link) -> None:
        """Close the links to and from a process of another quorum. Both sides then dial again."""
        self._refused.add(link)
        link.on_close(partial(self._refused.discard, link))
        link.on_close(asyncio.get_running_loop().call_later(DISTRUSTED_FOR, link.close).cancel)
        if self._is_dialled(link):
            self.peers[link.peer_id].distrust("the peer belongs to another quorum")
