"""Keeps links to the other brokers, and suspects dead brokers before the controller fences them.

A killed broker's links close at once, but the controller waits for a grace time. Meanwhile Metadata would
send clients to the dead leader, and several clients then back off for a second. Leaders are therefore pinged
before they are reported (`suspected_leaders`). Suspicion expires, so a disconnected link between two live
brokers affects clients only briefly.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable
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
from metadata.image import EMPTY_IMAGE, MetadataImage

PING = "broker.ping"
PING_TIMEOUT = 0.1
"""Seconds to wait for a ping. A broker with an open link is slow or paused, and is not suspected."""


class BrokerLinks(Part):
    """Keeps a link to each other registered broker. A lost link raises suspicion for `suspicion` seconds."""

    def __init__(
        self, local_id: int, make_peer: MakePeer, suspicion: float, monotonic: Callable[[], float]
    ) -> None:
        self._local_id = local_id
        self._make_peer = make_peer
        self._suspicion = suspicion
        self._monotonic = monotonic
        self._peers: dict[int, Peer] = {}
        self._brokers = EMPTY_IMAGE.brokers
        self._registered: dict[int, str] = {}
        """The incarnation of each broker."""
        self._lost_at: dict[int, float] = {}
        self._closing = OwnedTasks()

    def peer(self, broker_id: int) -> Peer | None:
        """The link to a broker, if it is registered."""
        return self._peers.get(broker_id)

    def metadata_received(self, image: MetadataImage) -> None:
        """Update the links from the registered brokers and their addresses."""
        if image.brokers is self._brokers:
            return
        self._brokers = image.brokers
        self._registered = {each: broker.incarnation.hex for each, broker in image.brokers.items()}
        for broker_id, broker in image.brokers.items():
            if broker_id == self._local_id:
                continue
            address = (broker.node_endpoint.host, broker.node_endpoint.port)
            peer = self._peers.get(broker_id)
            if peer is not None:
                peer.address = address
                peer.incarnation = broker.incarnation.hex
            else:
                peer = self._make_peer(
                    broker_id, address, partial(self._reconnected, broker_id), partial(self._lost, broker_id)
                )
                self._peers[broker_id] = peer
                peer.incarnation = broker.incarnation.hex
                peer.start()
        for broker_id in sorted(self._peers.keys() - image.brokers.keys()):
            self._close_link(broker_id)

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
        known = self._registered.get(link.peer_id)
        if known is not None and link.peer_incarnation not in ("", known):
            raise KafkaError(
                ErrorCode.STALE_BROKER_EPOCH, f"another process is registered as broker {link.peer_id}"
            )

    def _close_link(self, broker_id: int) -> None:
        """Close the link to an unregistered broker. A new registration gets a new link."""
        self._lost_at.pop(broker_id, None)
        self._closing.start(self._peers.pop(broker_id).close())

    def _lost(self, broker_id: int) -> None:
        if broker_id in self._peers:
            self._lost_at.setdefault(broker_id, self._monotonic())

    def _reconnected(self, broker_id: int) -> None:
        self._lost_at.pop(broker_id, None)

    def lost_at(self, broker_id: int) -> float | None:
        """The time at which the link to a probably dead broker broke; None if the broker is not suspected."""
        lost_at = self._lost_at.get(broker_id)
        return None if lost_at is None or self._monotonic() - lost_at >= self._suspicion else lost_at

    async def ping(self, broker_ids: Iterable[int]) -> None:
        """Ping these brokers, to bring `lost_at` up to date."""
        peers = [self._peers[each] for each in broker_ids if each in self._peers]
        await asyncio.gather(*(self._ping(peer) for peer in peers if peer.connected))

    async def _ping(self, peer: Peer) -> None:
        try:
            await peer.call(PING, None, timeout=PING_TIMEOUT)
        except PeerUnavailable:
            self._lost(peer.peer_id)
        except (PeerTimeout, KafkaError):
            return  # the broker is slow, or has not seen our registration yet

    async def close(self) -> None:
        """Close every link."""
        for peer in self._peers.values():
            await peer.close()
        await self._closing.wait()
