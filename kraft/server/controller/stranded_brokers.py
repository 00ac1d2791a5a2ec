"""Makes an active controller hand over if the quorum reaches it, and most brokers do not.

Such a controller would fence the brokers, and keep the cluster down. To the controller they look dead. But
they send their heartbeats to the other controllers, which pass the word on.

The successor is a controller that more brokers reach, so the quorum rests while the links stay as they are.
"""

from collections.abc import Callable, Collection
from math import inf
from typing import Any, Final

from kraft.process.events import Events
from kraft.server.controller.quorum_links import TransportLinks
from kraft.server.controller.service import ControllerService
from kraft.server.transport.server.link import Link
from metadata.machines import machines_of

STRANDED: Final = "controller.stranded"
"""The notification by which a standby tells the active controller the id of a broker that looks for it."""
TELL_EVERY: Final = 0.25
SEARCH_TIMEOUT: Final = 1.0
"""Seconds for which a broker may look for the active controller. A broker dials again sooner."""
FORGET_AFTER: Final = 2.0


class StrandedBrokers:
    """`linked` returns the brokers with a link to this controller. `resign` hands over to a voter."""

    def __init__(
        self,
        service: ControllerService,
        links: TransportLinks,
        linked: Callable[[], Collection[int]],
        resign: Callable[[int], bool],
        monotonic: Callable[[], float],
    ) -> None:
        self._service = service
        self._links = links
        self._linked = linked
        self._resign = resign
        self._monotonic = monotonic
        self._told_at: dict[int, float] = {}
        self._searches: dict[tuple[int, int], tuple[float, float]] = {}
        """The first and the last word of each standby about each broker without a link."""
        self._events = Events("controller")

    def heard_from(self, broker_id: int) -> None:
        """On a standby: tell the active controller that a broker has sent its heartbeat here."""
        leader_id = self._service.leadership.leader_id
        now = self._monotonic()
        if leader_id is None or leader_id not in self._links.peers:
            return
        if (
            broker_id in self._service.image.brokers
            and now - self._told_at.get(broker_id, -inf) >= TELL_EVERY
        ):
            self._told_at[broker_id] = now
            self._links.peers[leader_id].notify(STRANDED, broker_id)

    def told(self, link: Link, broker_id: Any) -> None:
        """Handle `STRANDED`: hand over to the sender if more brokers search there than have a link here."""
        if (
            not self._service.active
            or link.peer_id not in self._links.peers
            or not isinstance(broker_id, int)
        ):
            return
        now = self._monotonic()
        linked = self._linked()
        searches = {
            (standby, searcher): times
            for (standby, searcher), times in self._searches.items()
            if searcher not in linked and now - times[1] < FORGET_AFTER
        }
        self._searches = searches
        if broker_id in linked or broker_id not in self._service.image.brokers:
            return
        key = link.peer_id, broker_id
        searches[key] = searches.get(key, (now, now))[0], now
        stranded = sorted(
            searcher
            for (standby, searcher), (first, last) in searches.items()
            if standby == link.peer_id and last - first >= SEARCH_TIMEOUT
        )
        brokers = self._service.image.brokers
        are_most = len(machines_of(brokers, stranded)) > len(machines_of(brokers, linked))
        if are_most and self._resign(link.peer_id):
            searches.clear()
            reason = f"brokers {', '.join(map(str, stranded))} reach other controllers, and not this one"
            self._events.warning("controller.stepped_aside", reason=reason)
