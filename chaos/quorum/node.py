"""A simulated controller: a quorum driver with a simulated network and disk and a monitored state machine."""

import random
import zlib
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any
from uuid import UUID

import cbor2
from msgspec.structs import replace

from chaos.quorum.invariants import QuorumInvariants
from chaos.simulation.disk import DiskConditions, PowerLossStorage, SimulatedDisk
from chaos.simulation.network import SimulatedNetwork
from chaos.simulation.virtual_time import Scheduler, Timer
from kraft.server.quorum.config import QuorumConfig
from kraft.server.quorum.driver import DriverEvents, QuorumDriver
from kraft.server.quorum.identity import SupersededError
from kraft.server.quorum.links import RaftMessage
from kraft.server.quorum.members import Address
from kraft.server.quorum.storage.repair import JournalRepair, open_store
from metadata.log import CommittedBatch, Leadership, ProposalOutcome

DIRECTORY = "kraft"


@dataclass(frozen=True, slots=True)
class QuorumContext:
    """State shared by all nodes of one history."""

    scheduler: Scheduler
    network: SimulatedNetwork
    invariants: QuorumInvariants
    rng: random.Random
    moves: dict[int, int] = field(default_factory=dict)
    """The number of times that each node has changed its address."""

    def address_of(self, node_id: int) -> Address:
        """The address at which a node listens now."""
        return f"n{node_id}", 9093 + self.moves.get(node_id, 0)


class SimulatedLinks:
    """`QuorumLinks` over a `SimulatedNetwork`; messages go through CBOR, as they do between processes.

    The network links all nodes. The driver sees only the links to peers whose present address it has.
    """

    def __init__(self, context: QuorumContext, node_id: int, on_change: Callable[[int, bool], None]) -> None:
        self._on_change = on_change
        self.context = context
        self._network = context.network
        self._node_id = node_id
        self._wanted: Mapping[int, Address] = {}
        self._up: set[int] = set()
        self._open: set[int] = set()

    def send(self, peer_id: int, message: RaftMessage) -> bool:
        """See `QuorumLinks`."""
        return peer_id in self._open and self._network.send(self._node_id, peer_id, cbor2.dumps(message))

    def connected(self) -> set[int]:
        """See `QuorumLinks`."""
        return self._network.connected(self._node_id) & self._open

    def disconnect(self, peer_id: int) -> None:
        """See `QuorumLinks`."""
        self._network.reset(self._node_id, peer_id)

    def follow(self, addresses: Mapping[int, Address]) -> None:
        """Keep links to exactly these peers."""
        self._wanted = addresses
        for peer in sorted(self._up):
            self.report(peer, is_up=True)

    def report(self, peer: int, *, is_up: bool) -> None:
        """Note the state of the network's link to `peer`, and tell the driver of a change."""
        (self._up.add if is_up else self._up.discard)(peer)
        is_open = is_up and self._wanted.get(peer) == self.context.address_of(peer)
        if is_open != (peer in self._open):
            self._open ^= {peer}
            self._on_change(peer, is_open)


class SimulatedNode:
    """A node that keeps its disk across crashes and gets a new driver. A paused node defers its events."""

    def __init__(self, context: QuorumContext, config: QuorumConfig, disk: DiskConditions) -> None:
        self.context = context
        self._config = replace(config, directory_id=UUID(int=config.node_id))
        self.node_id = config.node_id
        self.repair: JournalRepair | None = None
        """The repair at the last start."""
        self.is_superseded = False
        """Whether the node has stopped because its quorum was recovered without it."""
        self.storage = PowerLossStorage(context.rng)
        self.disk = SimulatedDisk(context.scheduler, context.rng, self.storage, disk)
        self.driver: QuorumDriver | None = None
        self.paused = False
        self.speculative_offset: int | None = None
        self.terms_led: list[int] = []
        self.refusals: list[tuple[int, str]] = []
        self._mailbox: list[Callable[[], object]] = []
        self._timer: Timer | None = None
        self._timer_at = 0.0
        self._links = SimulatedLinks(context, self.node_id, self._link_changed)

    @property
    def is_up(self) -> bool:
        return self.driver is not None

    @property
    def next_offset(self) -> int:
        """The first offset that this node has not delivered; 0 while it is down."""
        return 0 if self.driver is None else self.driver.next_offset

    # Lifecycle.

    def start(self, voters: tuple[int, ...] | None = None) -> None:
        """Recover from the disk, and join the network. `voters` replaces the configured voters once."""
        context = self.context
        (host, port) = self.context.address_of(self.node_id)
        config = replace(self._config, voters=voters or self._config.voters, host=host, port=port)
        store, self.repair = open_store(
            self.storage, DIRECTORY, config, int(context.scheduler.time()), context.rng
        )
        context.invariants.restarted(self.node_id)
        links = SimulatedLinks(context, self.node_id, self._link_changed)
        self._links = links
        events = DriverEvents(
            listener=self,
            on_reschedule=lambda: self._arm(driver),
            on_addresses=lambda: links.follow(driver.addresses),
            on_voters=lambda: None,
            on_refusal=lambda peer, reason: self.refusals.append((peer, reason)),
            on_failure=self._failed,
        )
        driver: QuorumDriver = QuorumDriver(
            config, store, events, links, _DiskOf(self), context.scheduler.time, context.rng
        )
        self.driver = driver
        self.is_superseded = False
        if not driver.voters.is_dynamic:
            driver.suggest({voter: context.address_of(voter) for voter in config.voters})
        links.follow(driver.addresses)
        driver.start()
        context.invariants.started(self.node_id, driver)
        context.network.join(self.node_id, self)

    def _link_changed(self, peer: int, is_open: bool) -> None:
        if self.driver is not None:
            (self.driver.link_opened if is_open else self.driver.link_closed)(peer)

    def replace_disk(self, *, keeps_voters: bool = False) -> None:
        """Give a stopped node an empty disk, and by default a configuration without voters."""
        self.storage.replace()
        directory_id = UUID(int=self.context.rng.getrandbits(128))
        voters = self._config.voters if keeps_voters else ()
        self._config = replace(self._config, directory_id=directory_id, voters=voters)

    def crash(self, *, power_lost: bool) -> None:
        """Kill the process. A power loss also discards unsynced bytes."""
        driver = self.driver
        self.driver = None
        self.context.network.leave(self.node_id)
        if self._timer is not None:  # it would keep the next process from setting its own
            self._timer.cancel()
            self._timer = None
        self._mailbox.clear()
        self.paused = False
        self.speculative_offset = None
        self.terms_led.clear()
        self.disk.crash(power_lost=power_lost)
        if driver is not None:
            self.context.invariants.forget_proposals_of(self.node_id)

    def pause(self) -> None:
        """SIGSTOP."""
        self.paused = True

    def resume(self) -> None:
        """SIGCONT: run all deferred events."""
        self.paused = False
        waiting = self._mailbox
        self._mailbox = []
        for event in waiting:
            self.do(event)
        if self.driver is not None:
            self._arm(self.driver)

    def do(self, event: Callable[[], object]) -> None:
        """Run an event now, or when the process resumes."""
        if self.paused:
            self._mailbox.append(event)
        elif (driver := self.driver) is not None:
            event()
            if driver is self.driver:
                self.context.invariants.after_event(self.node_id, driver)

    def _failed(self, error: Exception) -> None:
        if not isinstance(error, SupersededError):
            raise error
        self.crash(power_lost=False)
        self.is_superseded = True

    def _arm(self, driver: QuorumDriver) -> None:
        when = driver.next_deadline
        if driver is not self.driver or when == float("inf"):
            return
        if self._timer is not None:
            if self._timer_at <= when:
                return
            self._timer.cancel()
        self._timer_at = max(when, self.context.scheduler.time())
        self._timer = self.context.scheduler.call_at(self._timer_at, self._fire, driver)

    def _fire(self, driver: QuorumDriver) -> None:
        self._timer = None
        if driver is not self.driver or self.paused:
            return
        if driver.next_deadline <= self.context.scheduler.time():
            self.do(driver.tick)
        else:
            self._arm(driver)

    # The network's endpoint.

    def connected(self, peer: int) -> None:
        self.do(partial(self._links.report, peer, is_up=True))

    def disconnected(self, peer: int) -> None:
        self.do(partial(self._links.report, peer, is_up=False))
        if peer in self.context.network.connected(self.node_id):  # the next link has overtaken this news
            self.connected(peer)

    def received(self, peer: int, payload: bytes) -> None:
        self.context.invariants.trace.add(self.node_id, payload)
        if self.driver is not None:
            self.do(partial(self.driver.receive, peer, cbor2.loads(payload)))

    # The listener.

    @property
    def origin(self) -> str | None:
        """See `QuorumListener`."""
        first = self.context.invariants.first_record_of(self.node_id)
        return None if first is None else self.origin_of(first)

    def origin_of(self, first_record: bytes) -> str:
        """See `QuorumListener`."""
        return f"{zlib.crc32(first_record):08x}"

    def on_committed(self, batch: CommittedBatch) -> None:
        """See `MetadataLogListener`."""
        self.context.invariants.delivered(self.node_id, batch)

    def load_snapshot(self, snapshot: bytes, next_offset: int) -> Callable[[], None]:
        """See `MetadataLogListener`."""
        return lambda: self.context.invariants.restored(self.node_id, snapshot, next_offset)

    def on_leadership(self, leadership: Leadership) -> None:
        """See `MetadataLogListener`."""
        self.context.invariants.announced(self.node_id, leadership)
        self.speculative_offset = None
        if leadership.leader_id == self.node_id:
            self.terms_led.append(leadership.term)

    def take_snapshot(self) -> Callable[[], bytes]:
        """See `MetadataLogListener`."""
        state = self.context.invariants.state_of(self.node_id)
        return lambda: state

    # Client operations.

    def propose(self, *, stale: bool) -> None:
        """Propose records if this node considers itself leader.

        A stale proposal has an old term or a wrong offset.
        """
        driver = self.driver
        rng = self.context.rng
        if driver is None or self.paused:
            return
        term = driver.leadership.term
        offset = driver.next_offset
        if stale:
            if self.terms_led and rng.random() < 0.5:
                term = rng.choice(self.terms_led)
            else:
                offset = max(0, offset + rng.choice((-2, -1, 1, 2)))
        elif driver.leadership.leader_id != self.node_id:
            return
        elif self.speculative_offset is not None:
            offset = self.speculative_offset
        proposal = self.context.invariants.new_proposal(self.node_id, term, offset, rng.randrange(1, 4))
        if not stale:
            self.speculative_offset = offset + len(proposal.records)
        self.do(partial(driver.propose, term, offset, proposal.records, partial(self._done, proposal.number)))

    def _done(self, number: int, outcome: ProposalOutcome) -> None:
        self.context.invariants.answered(number, outcome)
        if outcome is not ProposalOutcome.COMMITTED:
            self.speculative_offset = None


class _DiskOf:
    """The `DiskWorker` of one incarnation. Completions are delivered only while the process runs."""

    def __init__(self, node: SimulatedNode) -> None:
        self._node = node

    def run(self, work: Callable[[], None], done: Callable[[Any], None]) -> None:
        """See `DiskWorker`."""
        self._node.disk.run(work, lambda error: self._node.do(partial(done, error)))

    def compute(self, work: Callable[[], None], done: Callable[[Any], None]) -> None:
        """See `DiskWorker`."""
        self.run(work, done)

    def close(self) -> None:
        """See `DiskWorker`. Pending work dies with the process."""
