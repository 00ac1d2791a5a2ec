"""Assembles a controller node: the quorum driver, the controller and its endpoints."""

import asyncio
import math
import random
from collections.abc import Callable, Mapping

import msgspec

from kraft.process.clock import Clock
from kraft.process.events import Events
from kraft.server.controller.autopilot import Autopilot
from kraft.server.controller.controller_levels import ControllerLevels
from kraft.server.controller.endpoints import ControllerEndpoints
from kraft.server.controller.quorum_description import QuorumDescriber
from kraft.server.controller.quorum_entry import EntrySettings, KnownQuorum, QuorumEntry
from kraft.server.controller.quorum_links import TransportLinks
from kraft.server.controller.quorum_watch import QuorumView, QuorumWatch
from kraft.server.controller.service import ControllerService
from kraft.server.controller.stranded_brokers import STRANDED, StrandedBrokers
from kraft.server.controller.voter_manager import VoterManager
from kraft.server.quorum.config import QuorumConfig
from kraft.server.quorum.driver import DriverEvents, QuorumDriver
from kraft.server.quorum.identity import VotersChangedError, listed
from kraft.server.quorum.storage.disk import DiskWorker
from kraft.server.quorum.storage.repair import open_store
from kraft.server.quorum.storage.stored import QuorumStore
from kraft.server.quorum.voter_set import VoterSet
from kraft.server.system.loop_watch import LONG_STALL, TICK, LoopWatch
from kraft.server.transport.client.client import MakePeer
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.handlers import Handlers
from kraft.server.transport.server.link import Link
from logstore.disk.storage import Storage
from metadata.calls import KNOWN_QUORUM, QUORUM_VOTERS, QuorumDescription
from metadata.controller.decision import ControllerConfig
from metadata.controller.settings.cluster_version import ControllerSupport
from metadata.image import MetadataImage
from metadata.levels import Level, allows
from metadata.serde import to_wire


class VoterSetup(msgspec.Struct, frozen=True):
    """A controller's addresses and storage.

    `voters` are the configured voters, which count until the quorum is dynamic. `disk` writes to `directory`,
    and is closed with the controller.
    """

    quorum: QuorumConfig
    voters: Mapping[int, tuple[str, int]]
    directory: str
    disk: DiskWorker
    entry: EntrySettings = EntrySettings()
    listener_name: str = "NODE"


class QuorumMember:
    """One voter or learner. Create it on the event loop that will run it.

    `mark_format` gets each committed image; see `FormatMarker`. Raises VotersChangedError, StorageError.
    """

    def __init__(
        self,
        setup: VoterSetup,
        controller: ControllerConfig,
        storage: Storage,
        clock: Clock,
        rng: random.Random,
        make_peer: MakePeer,
        on_failure: Callable[[BaseException], None],
        mark_format: Callable[[MetadataImage], None],
    ) -> None:
        self._is_assembled = False
        self.on_state_changed: list[Callable[[MetadataImage], None]] = []
        """Listeners that get the committed image after each change of the image or the leadership."""
        self._mark_format = mark_format
        self._setup = setup
        self._clock = clock
        self._make_peer = make_peer
        now = clock.monotonic
        self.links: TransportLinks = TransportLinks(lambda: self.driver)
        self._store = _open_journal(storage, setup.directory, setup.quorum, clock, rng)
        self.service: ControllerService = ControllerService(
            controller, clock, rng, lambda: self.driver, self._support, self._state_changed
        )
        events = self._driver_events(on_failure)
        self.driver = QuorumDriver(setup.quorum, self._store, events, self.links, setup.disk, now, rng)
        _check_addresses(setup, self.driver.voters)
        self._levels = ControllerLevels(self.service, lambda: self.driver.voters.ids)
        self.voters = VoterManager(
            self.driver,
            self.service,
            now,
            is_standalone=setup.entry.is_standalone,
            keeps_odd=setup.entry.keeps_voters_odd,
        )
        self.autopilot = Autopilot(self.service, self.voters, controller, clock)
        self._entry = QuorumEntry(setup.entry, self.driver, self.service, self.links, make_peer, now)
        self._describer = QuorumDescriber(
            self.driver, self.service, clock, lambda: self.voter_addresses, setup.listener_name
        )
        self._published: Mapping[int, tuple[str, int]] = {}
        self._was_voter = self.is_voter
        self._stranded = StrandedBrokers(
            self.service, self.links, self._linked_brokers, self.driver.resign, now
        )
        self.endpoints = ControllerEndpoints(
            self.service,
            self.describe_quorum,
            lambda: self.driver.generation,
            self._describer.note_heartbeat,
            self._stranded.heard_from,
        )
        self.loop_watch = LoopWatch(LONG_STALL if len(self.driver.voters.ids) > 1 else TICK)
        """Raft's timer reports short stalls. A lone voter has no such timer, so its watch ticks faster."""
        self._watch = QuorumWatch(setup.quorum, now())
        self._timer: asyncio.TimerHandle | None = None
        self._fires_at = math.inf
        self._loop = asyncio.get_running_loop()
        self._is_assembled = True

    def _driver_events(self, on_failure: Callable[[BaseException], None]) -> DriverEvents:
        return DriverEvents(
            self.service,
            self._reschedule,
            self._follow_addresses,
            self._voters_changed,
            _log_refusal,
            on_failure,
        )

    def _support(self) -> ControllerSupport:
        return self._levels.support()

    def _linked_brokers(self) -> set[int]:
        return self.endpoints.linked_brokers()

    def _state_changed(self) -> None:
        """Pass a new image or leadership on to the controller's parts."""
        if not self._is_assembled:
            return
        if allows(self.service.image, Level.BEST_COPY):
            self._store.keeps_mark = True
        self.voters.state_changed()
        self.autopilot.state_changed()
        self.endpoints.state_changed()
        self._mark_format(self.service.image)
        for listener in self.on_state_changed:
            listener(self.service.image)

    @property
    def is_voter(self) -> bool:
        return self.driver.is_voter

    @property
    def has_yet_to_apply(self) -> bool:
        """See `QuorumEntry`."""
        return self._entry.has_yet_to_apply

    @property
    def has_current_metadata(self) -> bool:
        """Whether the active controller is within reach, and an entry of its term is committed here."""
        status = self.driver.status()
        (_, committed_term) = self.driver.last_committed
        return status.leader_id is not None and committed_term == status.term

    @property
    def voter_addresses(self) -> dict[int, tuple[str, int]]:
        """The newest voters; empty until a learner has found its quorum."""
        voters = self.driver.voters
        if voters.is_dynamic:
            return {voter.node_id: voter.address for voter in voters.voters}
        configured = {self.driver.node_id: self.driver.own.address, **self._setup.voters}
        return {node_id: configured[node_id] for node_id in voters.ids}

    def link_opened(self, link: Link) -> None:
        """Take a link that another node has opened; see `on_link` of `NodeServer`."""
        self._levels.link_opened(link)
        self.endpoints.link_opened(link)

    def register(self, handlers: Handlers) -> None:
        """Register this controller's handlers."""
        self.links.register(handlers)
        self.endpoints.register(handlers)
        handlers.handle_notify(STRANDED, self._stranded.told)
        self.voters.register(handlers)
        self.autopilot.register(handlers)
        handlers.handle(QUORUM_VOTERS, self._list_controllers)
        handlers.handle(KNOWN_QUORUM, lambda _link, _value: CallResult(to_wire(self.known_quorum())))

    def _list_controllers(self, _link: Link, _value: object) -> CallResult:
        return CallResult(_as_rows({self.driver.node_id: self.driver.own.address} | self.voter_addresses))

    def known_quorum(self) -> KnownQuorum:
        """This controller's knowledge of its quorum."""
        driver = self.driver
        leader_id = self.driver.status().leader_id
        return KnownQuorum(
            driver.node_id, self.voter_addresses, driver.voters.is_dynamic, leader_id, self.service.origin
        )

    async def run(self) -> None:
        """Vote, and lead when elected, until cancelled."""
        try:
            self.driver.start()
            if not self.driver.voters.is_dynamic:
                self.driver.suggest(dict(self._setup.voters))
            self._follow_addresses()
            self._voters_changed()
            async with asyncio.TaskGroup() as group:
                group.create_task(self.service.run())
                group.create_task(self.voters.run())
                group.create_task(self.autopilot.run())
                group.create_task(self._entry.run())
        finally:
            self.driver.stop()
            self._cancel_timer()

    async def close(self) -> None:
        """Close the links and the journal. Call it after `run` has been cancelled."""
        await self.links.close()
        await asyncio.to_thread(self._setup.disk.close)
        self._store.close()

    async def hand_over(self) -> None:
        """Transfer leadership before a planned stop, so that the quorum need not detect a failure."""
        ended = asyncio.Event()
        if self.driver.resign(ended=ended.set):
            await ended.wait()

    def _follow_addresses(self) -> None:
        self.links.follow(self.driver.addresses, self._make_peer)

    def _voters_changed(self) -> None:
        self._entry.voters_changed()
        voters = self.voter_addresses
        if not self.driver.voters.is_dynamic or (voters, self.is_voter) == (self._published, self._was_voter):
            return
        self._published = voters
        self._was_voter = self.is_voter
        Events("quorum").info(
            "quorum.voters",
            voters=",".join(f"{node_id}@{host}:{port}" for node_id, (host, port) in voters.items()),
            role="voter" if self.is_voter else "learner",
        )
        self.endpoints.publish_voters(_as_rows(voters))

    def _reschedule(self) -> None:
        # Each message postpones the deadline. The timer stays as it is, and rechecks when it fires.
        deadline = self.driver.next_deadline
        if deadline < self._fires_at:
            self._cancel_timer()
            self._fires_at = deadline
            delay = max(0.0, deadline - self._clock.monotonic())
            self._timer = self._loop.call_later(delay, self._fired, self._loop.time() + delay)

    def _fired(self, due: float) -> None:
        self.loop_watch.note(self._loop.time() - due)
        self._cancel_timer()
        now = self._clock.monotonic()
        driver = self.driver
        links = self.links
        view = QuorumView(
            leader_id=driver.leadership.leader_id,
            connected=links.connected(),
            heard=links.heard,
            refused=driver.identity.refused,
            disk_stalled=driver.disk_stalled,
            voters=driver.voters.ids,
            is_dynamic=driver.voters.is_dynamic,
            awaited=driver.newcomer.awaited,
        )
        self._watch.check(view, now)
        links.heard.clear()
        if self.driver.next_deadline <= now:
            self.driver.tick()
        else:
            self._reschedule()

    def _cancel_timer(self) -> None:
        self._fires_at = math.inf
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def describe_quorum(self) -> QuorumDescription:
        """See `metadata.calls.DESCRIBE_QUORUM`."""
        roster = self.voters.roster()
        rounds = self.autopilot.rounds
        is_changing = roster is not None and (
            roster.is_changing
            or self.voters.is_promotion_due(roster)
            or (rounds is not None and bool(roster.learners) and rounds.is_promotion_due())
        )
        return msgspec.structs.replace(self._describer.describe(), is_changing=is_changing)


def _check_addresses(setup: VoterSetup, voters: VoterSet) -> None:
    """Raise VotersChangedError if the stored quorum is static, and its voters are not configured."""
    if not voters.is_dynamic and len(voters.ids) > 1 and not setup.voters:
        raise VotersChangedError(
            f"{setup.directory}: the voters {listed(voters.ids)} are static, so controller.quorum.voters "
            "must list them. Remove that setting only after the quorum has become dynamic."
        )


def _as_rows(addresses: Mapping[int, tuple[str, int]]) -> list[list[object]]:
    return [[node_id, *address] for node_id, address in addresses.items()]


def _log_refusal(peer: int, reason: str) -> None:
    advice = (
        "If an address leads to another cluster's node, correct it; the links recover by themselves. "
        "Otherwise stop the controllers that have wrong voters, or that began with empty directories or from "
        "an earlier image. Empty their directories."
    )
    Events("quorum").error("quorum.peer_refused", peer=peer, reason=reason, advice=advice)


def _open_journal(
    storage: Storage, directory: str, config: QuorumConfig, clock: Clock, rng: random.Random
) -> QuorumStore:
    """Open the journal in the data directory `directory`, and log a repair. Raises StorageError."""
    store, repair = open_store(storage, directory, config, clock.wall_ms(), rng)
    if repair is not None:
        Events("quorum").warning(
            "quorum.set_aside",
            reason=repair.reason,
            files=repair.aside or "none",
            result="returns as a learner" if repair.has_new_identity else "has lost nothing",
        )
    return store
