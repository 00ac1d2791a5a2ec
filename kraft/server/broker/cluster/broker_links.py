"""Keeps links to the other brokers, and suspects dead brokers before the controller fences them.

A killed broker's links close at once, but the controller waits for a grace time. Meanwhile Metadata would
send clients to the dead leader, and several clients then back off for a second (`suspected_leaders`).
Suspicion expires, so a disconnected link between two live brokers affects clients only briefly.

In a small cluster each broker has a link to each other, and both ends send signs of life. In a large cluster
that would be most of an idle broker's work, so there:

- A link opens on demand: to a broker that shares a partition, or at the first `peer` for that broker.
- Links rest (`kraft.server.transport.keepalive`), and so do idle fetches (`replication.fetches.streams`).
- A fenced broker is rarely dialled. The fencing drops its link, which ends the calls to a paused process.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator
from functools import partial
from typing import Any

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.part import Part
from kraft.server.stepping.owned_tasks import OwnedTasks
from kraft.server.transport.client.client import MakePeer, Peer
from kraft.server.transport.errors import PeerTimeout, PeerUnavailable
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.handlers import CallHandler
from kraft.server.transport.server.link import Link
from metadata.image import EMPTY_IMAGE, BrokerImage, MetadataImage
from replication.partition import LocalReplica

PING = "broker.ping"
PING_TIMEOUT = 0.1
"""Seconds to wait for a ping. A broker with an open link is slow or paused, and is not suspected."""
FEW_BROKERS = 6
"""The most brokers of a small cluster."""
DIALS_AT_ONCE = 4


def is_large(image: MetadataImage) -> bool:
    """Whether the links between the cluster's brokers open on demand, and rest."""
    return len(image.brokers) > FEW_BROKERS


class BrokerLinks(Part):
    """Keeps the links to other registered brokers. A lost link raises suspicion for `suspicion` seconds."""

    def __init__(
        self, local_id: int, make_peer: MakePeer, suspicion: float, monotonic: Callable[[], float]
    ) -> None:
        self._local_id = local_id
        self._make_peer = make_peer
        self._suspicion = suspicion
        self._monotonic = monotonic
        self._peers: dict[int, Peer] = {}
        self._image = EMPTY_IMAGE
        self._unlinked: set[int] = set()
        """The brokers in `_peers` without an open link."""
        self._lost_at: dict[int, float] = {}
        self._dials = asyncio.Semaphore(DIALS_AT_ONCE)
        self._closing = OwnedTasks()
        self._is_closed = False

    def peer(self, broker_id: int) -> Peer | None:
        """The link to another broker, if it is registered."""
        peer = self._peers.get(broker_id)
        if peer is not None or broker_id == self._local_id or self._is_closed:
            return peer
        broker = self._image.brokers.get(broker_id)
        return None if broker is None else self._open_link(broker)

    def _open_link(self, broker: BrokerImage) -> Peer:
        broker_id = broker.broker_id
        peer = self._make_peer(
            broker_id, _address(broker), partial(self._reconnected, broker_id), partial(self._lost, broker_id)
        )
        self._peers[broker_id] = peer
        self._unlinked.add(broker_id)
        self._follow(peer, broker)
        peer.start(self._dials if is_large(self._image) else None)
        return peer

    def _follow(self, peer: Peer, broker: BrokerImage) -> None:
        peer.address = _address(broker)
        peer.incarnation = broker.incarnation.hex
        peer.set_absent(broker.fenced and is_large(self._image))
        if is_large(self._image):
            peer.rest()

    def metadata_received(self, image: MetadataImage) -> None:
        """Update the links from the registered brokers and their addresses."""
        before = self._image
        self._image = image
        if image.brokers is before.brokers:
            return
        for broker_id in sorted(self._peers.keys() - image.brokers.keys()):
            self._close_link(broker_id)
        for broker_id, peer in self._peers.items():
            was = before.brokers[broker_id]
            broker = image.brokers[broker_id]
            if broker is not was or is_large(image) != is_large(before):
                self._follow(peer, broker)
            if broker.fenced and not was.fenced and broker.epoch == was.epoch:
                peer.drop_if_resting("the broker was fenced")
        if not is_large(image):
            for broker_id in image.brokers:
                self.peer(broker_id)

    def replica_added(self, replica: LocalReplica) -> None:
        """Link to the other replicas, so that a broken link is known before one of them is to lead."""
        topic = self._image.topics.get(replica.topic)
        partition = None if topic is None else topic.partition(replica.index)
        if partition is not None:
            for broker_id in partition.replicas:
                self.peer(broker_id)

    def registered_only(self, handler: CallHandler) -> CallHandler:
        """Let `check_registered` precede each call of a handler."""

        def handle(link: Link, value: Any) -> Awaitable[CallResult] | CallResult:
            self.check_registered(link)
            return handler(link, value)

        return handle

    def check_registered(self, link: Link) -> None:
        """Accept only a broker's registered incarnation; raises KafkaError STALE_BROKER_EPOCH.

        A restored copy of the cluster has the same ids and secret, and at first dials the original's
        addresses. Its fetches would count as acknowledgements of the original's brokers. A restarted broker
        is also rejected until its registration arrives here, and retries.
        """
        known = self._image.brokers.get(link.peer_id)
        if known is not None and link.peer_incarnation not in ("", known.incarnation.hex):
            raise KafkaError(
                ErrorCode.STALE_BROKER_EPOCH, f"another process is registered as broker {link.peer_id}"
            )

    def _close_link(self, broker_id: int) -> None:
        """Close the link to an unregistered broker. A new registration gets a new link."""
        self._lost_at.pop(broker_id, None)
        self._unlinked.discard(broker_id)
        self._closing.start(self._peers.pop(broker_id).close())

    def _lost(self, broker_id: int) -> None:
        if broker_id in self._peers:
            self._unlinked.add(broker_id)
            self._lost_at.setdefault(broker_id, self._monotonic())

    def _reconnected(self, broker_id: int) -> None:
        self._unlinked.discard(broker_id)
        self._lost_at.pop(broker_id, None)

    def lost_at(self, broker_id: int) -> float | None:
        """The time at which the link to a probably dead broker broke; None if the broker is not suspected."""
        lost_at = self._lost_at.get(broker_id)
        return None if lost_at is None or self._monotonic() - lost_at >= self._suspicion else lost_at

    def watch(self, broker_ids: Iterable[int]) -> None:
        """Have links to these brokers, and bring `lost_at` up to date. Nothing is sent on an open link."""
        for broker_id in broker_ids:
            peer = self.peer(broker_id)
            if peer is not None and peer.connected and peer.is_down:
                self._lost(broker_id)

    async def ping(self, broker_id: int) -> None:
        """Bring `lost_at` up to date, even if the end of the link is still on its way here."""
        peer = self.peer(broker_id)
        if peer is None or not peer.connected:
            return
        try:
            await peer.call(PING, None, timeout=PING_TIMEOUT)
        except PeerUnavailable:
            self._lost(broker_id)
        except PeerTimeout, KafkaError:
            return  # the broker is slow, or has not seen our registration yet

    def unreachable(self) -> Iterator[int]:
        """The brokers whose links are down."""
        return (broker_id for broker_id in sorted(self._unlinked) if self._peers[broker_id].is_down)

    async def close(self) -> None:
        """Close every link."""
        self._is_closed = True
        for peer in self._peers.values():
            await peer.close()
        await self._closing.wait()


def _address(broker: BrokerImage) -> tuple[str, int]:
    return broker.node_endpoint.host, broker.node_endpoint.port
