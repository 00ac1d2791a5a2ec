"""Leads a controller to its dynamic quorum, and says why if the controller does not become a voter.

A controller that knows no leader asks its configured addresses for the voters, and suggests the replies to
the quorum driver. The addresses are used for nothing else, so they may be outdated while the voters live.
"""

import asyncio
import contextlib
from collections.abc import Callable, Mapping, Sequence
from typing import Final

import msgspec

from kafkawire.errors import KafkaError
from kafkawire.shell_words import shell_safe
from kraft.process.events import Events
from kraft.server.controller.quorum_links import TransportLinks
from kraft.server.controller.service import ControllerService
from kraft.server.controller.voter_manager import APPLY
from kraft.server.quorum.config import MAX_LEARNERS
from kraft.server.quorum.driver import QuorumDriver
from kraft.server.transport.client.client import MakePeer, Peer
from kraft.server.transport.errors import PeerError
from kraft.server.transport.handshake import ANY_NODE
from metadata.calls import KNOWN_QUORUM
from metadata.controller.voter_rules import was_removed
from metadata.levels import KRAFT_VERSION
from metadata.node_addresses import sole_controllers
from metadata.serde import from_wire

CHECK_INTERVAL: Final = 1.0
ASK_INTERVAL: Final = 0.25
CALL_TIMEOUT: Final = 2.0
REPORT_AFTER: Final = 5.0
"""Seconds of searching before the reason is logged."""


class KnownQuorum(msgspec.Struct, frozen=True):
    """A controller's knowledge of its quorum. `voters` is empty until it has found a quorum."""

    node_id: int
    voters: Mapping[int, tuple[str, int]]
    is_dynamic: bool
    leader_id: int | None
    origin: str | None = None
    """The id of its metadata log, once it has the first record."""


class EntrySettings(msgspec.Struct, frozen=True):
    """The keys `controller.quorum.bootstrap.servers`, `….auto.join.enable` and `….standalone`."""

    servers: Sequence[tuple[str, int]] = ()
    auto_join: bool = False
    is_standalone: bool = False
    are_brokers_controllers: bool = False
    """Whether brokers may be controllers too, as in a cluster of members with both roles."""
    keeps_voters_odd: bool = False
    later_servers: Callable[[], Sequence[tuple[str, int]]] = tuple
    """Further `servers`, which become known while the controller runs."""


async def known_quorum(peer: Peer) -> KnownQuorum | None:
    """Ask a controller; None if it does not reply, or refuses."""
    try:
        return from_wire(KnownQuorum, (await peer.call(KNOWN_QUORUM, None, timeout=CALL_TIMEOUT)).value)
    except PeerError, KafkaError:
        return None


class QuorumEntry:
    """Finds the quorum for one controller."""

    def __init__(
        self,
        settings: EntrySettings,
        driver: QuorumDriver,
        service: ControllerService,
        links: TransportLinks,
        make_peer: MakePeer,
        monotonic: Callable[[], float],
    ) -> None:
        self._settings = settings
        self._driver = driver
        self._service = service
        self._links = links
        self._make_peer = make_peer
        self._monotonic = monotonic
        self._is_needed = asyncio.Event()
        self._knows_removal = False
        self._has_met_leader = False
        self._logged = ""
        self._events = Events("quorum")

    @property
    def has_yet_to_apply(self) -> bool:
        """Whether this learner will ask for a vote, and has had no chance to do so."""
        return self._settings.auto_join and not self._driver.is_voter and not self._has_met_leader

    def voters_changed(self) -> None:
        """Begin the work once the controller is no voter of a static quorum."""
        if self._driver.voters.is_dynamic or not self._driver.is_voter:
            self._is_needed.set()

    async def run(self) -> None:
        """Search and apply, until cancelled."""
        await self._is_needed.wait()
        lacked_leader = not self._driver.is_voter
        while True:
            leader_id = self._leader_id()
            if leader_id is None and lacked_leader:  # an ordinary election needs no search
                await self._search()
            elif leader_id is not None:
                self._driver.suggest(self._strays() if leader_id == self._driver.node_id else {})
                self._ask_to_vote(leader_id)
            lacked_leader = leader_id is None
            await asyncio.sleep(CHECK_INTERVAL)

    def _strays(self) -> dict[int, tuple[str, int]]:
        """The absent nodes that are no voters. A reverted first node leads alone, and looks for nobody."""
        image = self._service.image
        brokers = image.brokers.values() if self._settings.are_brokers_controllers else ()
        fenced = {
            broker.broker_id: broker.node_endpoint
            for broker in brokers
            if broker.fenced and broker.process_of is None
        }
        return {
            node_id: (endpoint.host, endpoint.port)
            for node_id, endpoint in (sole_controllers(image) | fenced).items()
            if node_id != self._driver.node_id and not self._driver.knows(node_id)
        }

    def _leader_id(self) -> int | None:
        """The leader, if it is linked."""
        leader_id = self._service.leadership.leader_id
        is_linked = leader_id == self._driver.node_id or leader_id in self._links.connected()
        return leader_id if is_linked else None

    def _ask_to_vote(self, leader_id: int) -> None:
        own = self._driver.own
        marks = self._service.image.controller_marks
        is_removed = not self._driver.is_voter and was_removed(marks, own.node_id, own.directory_id)
        if is_removed and not self._knows_removal:
            self._events.warning(
                "quorum.removed",
                reason=(
                    f"controller {own.node_id} was removed from the voters, and does not rejoin automatically"
                ),
                advice=shell_safe(t"Stop it, or add it with `kraft quorum add {own.node_id}`."),
            )
        self._knows_removal = is_removed
        self._has_met_leader = True
        if self._settings.auto_join and not self._driver.is_voter and not is_removed:
            self._links.notify(leader_id, APPLY, None)

    def _servers(self) -> list[tuple[str, int]]:
        known = dict.fromkeys((*self._settings.servers, *self._settings.later_servers()))
        return [server for server in known if server != self._driver.own.address]

    async def _search(self) -> None:
        servers = self._servers()
        connected = asyncio.Event()
        began = self._monotonic()
        peers = [self._make_peer(ANY_NODE, server, connected.set, lambda: None) for server in servers]
        async with contextlib.AsyncExitStack() as stack:
            for peer in peers:
                peer.start()
                stack.push_async_callback(peer.close)
            while peers and self._leader_id() is None and servers == self._servers():
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(ASK_INTERVAL):
                        await connected.wait()
                connected.clear()
                replies = await asyncio.gather(*map(known_quorum, peers))
                found = [
                    (peer, quorum) for peer, quorum in zip(peers, replies, strict=True) if quorum is not None
                ]
                if found and self._leader_id() is None:
                    self._driver.suggest(_hints(found))
                if self._monotonic() - began >= REPORT_AFTER and not self._driver.is_voter:
                    self._report(peers, [quorum for _, quorum in found])
        self._logged = ""

    def _report(self, peers: Sequence[Peer], found: Sequence[KnownQuorum]) -> None:
        known = [quorum for quorum in found if quorum.voters and quorum.node_id != self._driver.node_id]
        if not known:
            states = (str(peer.last_error or "{}:{} knows no quorum".format(*peer.address)) for peer in peers)
            reason = "; ".join(states)
            advice = (
                "Start the controllers, or correct controller.quorum.bootstrap.servers. "
                "The first controller of a new cluster needs controller.quorum.standalone=true."
            )
        elif not any(quorum.is_dynamic for quorum in known):
            reason = "the quorum is static"
            advice = shell_safe(t"Run `kraft features upgrade {KRAFT_VERSION}`.")
        elif all(quorum.leader_id is None for quorum in known):
            reason = "the quorum has no active controller"
            advice = "Start a majority of the voters."
            advice += " If their disks are lost, use `kraft-node recover`; see docs/recovery.md."
        else:
            reason = "the active controller cannot reach this one at {}:{}".format(*self._driver.own.address)
            advice = (
                "Correct advertised.node.listener, or the network. No other node may have this node.id. "
                f"A quorum allows at most {MAX_LEARNERS} learners."
            )
        if advice != self._logged and self._leader_id() is None:
            self._logged = advice
            self._events.warning("quorum.not_joined", reason=reason, advice=advice)


def _hints(found: Sequence[tuple[Peer, KnownQuorum]]) -> dict[int, tuple[str, int]]:
    """The addresses to try. Those from a controller with a leader win, and those that have just worked."""
    hints: dict[int, tuple[str, int]] = {}
    for _, quorum in sorted(found, key=lambda pair: pair[1].leader_id is not None):
        hints.update(quorum.voters)
    return hints | {quorum.node_id: peer.address for peer, quorum in found}
