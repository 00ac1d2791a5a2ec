"""Controller quorum simulation in virtual time: one seed is one history.

Nodes crash, lose power, pause and restart. Connections break, stall in one or both directions, and recover.
Disks are slow or stall. Snapshots are taken every few records. Clients send proposals, some stale, to any
node that considers itself leader. A minority of the voters returns with an empty disk. Finally all faults are
healed and the quorum must make progress.

Some histories then go on with an operator's mistake, after which the quorum must make progress again.
Others go on with a series of short terms, which reaches the hard cases of Raft.

In other histories the quorum becomes dynamic. Its voters then change, move, and lose their disks to rot or
replacement during the faults. Some of these histories end with a recovery from one survivor.
"""

import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from chaos.quorum.changing_voters import ChangingVoters
from chaos.quorum.empty_disks import can_spare_disk
from chaos.quorum.invariants import InvariantError, QuorumInvariants
from chaos.quorum.lost_majority import LostMajority
from chaos.quorum.mistakes import Mistakes
from chaos.quorum.node import DIRECTORY, QuorumContext, SimulatedNode
from chaos.quorum.short_terms import TERMS, ShortTerms
from chaos.simulation.disk import DiskConditions
from chaos.simulation.network import NetworkConditions, SimulatedNetwork
from chaos.simulation.scenario import RANDOM, Scenario, override
from chaos.simulation.virtual_time import Chances, EventQueue
from kraft.server.quorum.config import QuorumConfig
from logstore.disk.storage import StorageError

CONVERGENCE_TIMEOUT = 5.0
"""Virtual seconds within which a healed quorum must commit a new record on every node."""

MAX_EVENTS = 200_000
"""Event limit per history. A typical history has a few thousand."""
SEESAW = {
    **dict.fromkeys(("crash", "reset", "disconnect", "pause", "stall", "resign", "lose_disk")),
    "seesaw": True,
    "length": 3.5,
    "propose": 0.02,
}
"""The fault rates with which `QuorumHistory._seesaw` is the only fault."""
SHORT_TERMS_SHARE = {3: 0.25, 4: 0.5, 5: 1.0, 6: 1.0, 7: 1.0}
"""By the number of nodes. Only from five voters on can a follower acknowledge an entry that is then lost."""


@dataclass(frozen=True, slots=True)
class QuorumFaultRates:
    """Fault rates: mean seconds between events of each kind (None: never), and their durations."""

    length: float
    crash: float | None
    power: float
    """Fraction of crashes that lose unsynced bytes."""
    down: float
    reset: float | None
    disconnect: float | None
    disconnect_for: float
    pause: float | None
    pause_for: float
    stall: float | None
    stall_for: float
    resign: float | None
    seesaw: bool
    """Whether the only fault is one carefully timed sequence of disconnects."""
    propose: float
    stale: float
    """Fraction of proposals that are stale."""
    mistake: bool = False
    """Whether nodes are at last started with other voters, or beside empty nodes."""
    short_terms: float = 0.0
    """The history ends with `ShortTerms` if this is below the share for its number of nodes."""
    lose_disk: float | None = None
    dynamic: bool = False
    """Whether the quorum becomes dynamic. The fields below count only then."""
    spares: int = 0
    """Nodes that begin as learners."""
    change: float | None = None
    move: float | None = None
    recovery: bool = False


def draw_rates(rng: random.Random) -> QuorumFaultRates:
    """Draw random fault rates: some kinds are disabled, others are very frequent."""

    def every(low: float, high: float, never: float) -> float | None:
        return None if rng.random() < never else rng.uniform(low, high)

    rates = QuorumFaultRates(
        length=rng.uniform(1.5, 4.0),
        crash=every(0.3, 3.0, 0.2),
        power=rng.random(),
        down=rng.uniform(0.05, 1.0),
        reset=every(0.1, 2.0, 0.4),
        disconnect=every(0.1, 2.0, 0.2),
        disconnect_for=rng.uniform(0.05, 2.0),
        pause=every(0.3, 3.0, 0.5),
        pause_for=rng.uniform(0.05, 1.5),
        stall=every(0.3, 3.0, 0.5),
        stall_for=rng.uniform(0.05, 1.5),
        resign=every(0.2, 3.0, 0.7),
        seesaw=False,
        propose=rng.uniform(0.005, 0.08),
        stale=rng.uniform(0.0, 0.2),
    )
    kind = rng.random()
    if kind < 0.05:
        return override(rates, SEESAW)
    rng = random.Random(kind)  # the draws of a static quorum's history stay as they are
    return replace(
        rates,
        mistake=kind > 0.95,
        dynamic=kind < 0.45,
        spares=rng.choice((0, 1, 1, 2)),
        change=rng.uniform(0.03, 0.4),
        lose_disk=every(0.2, 1.5, 0.3),
        move=every(0.5, 3.0, 0.7),
        recovery=rng.random() < 0.1,
        short_terms=rng.random(),
    )


@dataclass(frozen=True, slots=True)
class QuorumShape:
    """The size of a quorum, and the longest delays of its network and disks in seconds."""

    latency: float
    dead_after: float
    voters: int
    disk_delay: float


def draw_shape(rng: random.Random) -> QuorumShape:
    """Draw the quorum of one history."""
    return QuorumShape(
        latency=rng.choice((0.001, 0.005, 0.03)),
        dead_after=rng.choice((0.5, 3.0)),
        voters=rng.choice((1, 3, 3, 3, 3, 3, 3, 5)),
        disk_delay=rng.choice((0.001, 0.003, 0.03)),
    )


def draw_config(
    rng: random.Random, node_id: int, voters: tuple[int, ...], *, is_dynamic: bool
) -> QuorumConfig:
    """Draw limits small enough to be reached within a few seconds. The voters make a snapshot larger."""
    return QuorumConfig(
        node_id=node_id,
        voters=voters,
        max_append_bytes=rng.choice((64, 256, 65536)),
        max_entry_bytes=4096,
        snapshot_interval_records=rng.choice((5, 20, 100)),
        snapshot_piece_bytes=rng.choice((16, 64, 4096)) * (8 if is_dynamic else 1),
        snapshot_pieces_per_round=rng.choice((2, 8)),
    )


class QuorumResult(NamedTuple):
    """The result of a history."""

    seed: int
    problem: str | None
    trace: int
    """Checksum of everything that happened."""
    acknowledged: int
    elections: int
    snapshots_installed: int
    voter_changes: int = 0
    lost_disks: int = 0
    exercised: tuple[tuple[str, int], ...] = ()
    """The number of terms in which each of the `hard_cases` occurred."""


class QuorumHistory:
    """One seed, from an empty disk to a healed quorum."""

    def __init__(self, seed: int, scenario: Scenario = RANDOM) -> None:
        rng = random.Random(seed)
        self._rng = rng
        self._events = 0
        self._heals = True
        """Whether a crashed node restarts by itself."""
        self._clients_reach: set[int] = set()
        self._queue = EventQueue()
        self._chances = Chances(self._queue, rng)
        self._rates = override(draw_rates(rng), scenario.rates)
        shape = override(draw_shape(rng), scenario.shape)
        conditions = NetworkConditions(latency=(0.0002, shape.latency), dead_after=shape.dead_after)
        self._network = SimulatedNetwork(self._queue, rng, conditions)
        self.invariants = QuorumInvariants()
        self._network.on_send = self.invariants.sent
        context = QuorumContext(self._queue, self._network, self.invariants, rng)
        self._context = context
        voters = tuple(range(1, shape.voters + 1))
        rates = self._rates
        is_dynamic = rates.dynamic and not (rates.seesaw or rates.mistake)
        self.nodes = [
            SimulatedNode(
                context,
                draw_config(rng, node_id, voters if node_id in voters else (), is_dynamic=is_dynamic),
                DiskConditions(delay=(0.0002, shape.disk_delay)),
            )
            for node_id in range(1, shape.voters + 1 + is_dynamic * rates.spares)
        ]
        self._hard_cases = self.invariants.hard_cases
        self._changing = ChangingVoters(context, self.nodes, self._restart_later) if is_dynamic else None

    def run(self) -> None:
        """Run the history. Raises InvariantError, or any exception of a node."""
        for node in self.nodes:
            node.start()
            self._clients_reach.add(node.node_id)
        rates = self._rates
        changing = self._changing
        if changing is not None:
            changing.begin()
            if self._rng.random() < 0.7:  # otherwise the quorum becomes dynamic during the faults
                self._run_until(changing.is_dynamic, 1.0)
        end = self._queue.time() + rates.length
        if changing is not None:
            self._chances.repeat(rates.change, end, changing.change)
            self._chances.repeat(rates.lose_disk, end, changing.lose_disk)
            self._chances.repeat(rates.move, end, changing.move)
        else:
            self._chances.repeat(rates.lose_disk, end, self._lose_disk)
        self._chances.repeat(rates.crash, end, self._crash)
        self._chances.repeat(rates.reset, end, self._reset)
        self._chances.repeat(rates.disconnect, end, self._disconnect)
        self._chances.repeat(rates.pause, end, self._pause)
        self._chances.repeat(rates.stall, end, self._stall)
        self._chances.repeat(rates.resign, end, self._resign)
        if rates.seesaw:
            self._queue.call_at(self._queue.time() + 0.7, self._seesaw)
        self._chances.repeat(rates.propose, end + CONVERGENCE_TIMEOUT, self._propose)
        while self._step(end):
            pass
        self._heal()
        self._converge()
        if changing is not None and rates.recovery and changing.is_dynamic():
            self._recover(changing)
        elif rates.mistake:
            self._clients_reach = set()
            self._run_for(CONVERGENCE_TIMEOUT / 2)  # the last faults end
            self._heals = False  # a late restart would start a node that the mistake has stopped
            Mistakes(self._context, self.nodes, self._run_for).make()
            self._heals = True
            self._heal()
            self._clients_reach = {node.node_id for node in self.nodes}
            self._chances.repeat(rates.propose, self._queue.time() + CONVERGENCE_TIMEOUT, self._propose)
            self._converge()
        elif not rates.seesaw and rates.short_terms < SHORT_TERMS_SHARE.get(len(self.nodes), 0.0):
            self._run_short_terms(end + CONVERGENCE_TIMEOUT)

    def _run_short_terms(self, proposals_end: float) -> None:
        until = self._queue.time() + 2 * TERMS + CONVERGENCE_TIMEOUT
        self._queue.call_at(proposals_end, self._chances.repeat, self._rates.propose, until, self._propose)
        change_voters = (lambda: None) if self._changing is None else self._changing.change
        ShortTerms(self._context, self.nodes, self._run_until, change_voters).run()
        self._heal()
        self._converge()

    def _recover(self, changing: ChangingVoters) -> None:
        self._chances.repeat(self._rates.propose, self._queue.time() + 3 * CONVERGENCE_TIMEOUT, self._propose)
        self._heals = False
        context = LostMajority(self._context, self.nodes, self._run_until).recover()
        self._context = context
        self.invariants = context.invariants
        changing.context = context
        self._converge()

    def _run_until(self, holds: Callable[[], bool], seconds: float) -> bool:
        end = self._queue.time() + seconds
        while not holds():
            if not self._step(end):
                return False
        return True

    def _run_for(self, seconds: float) -> None:
        end = self._queue.time() + seconds
        while self._step(end):
            pass

    def _step(self, until: float) -> bool:
        self._events += 1
        if self._events > MAX_EVENTS:
            raise InvariantError(f"more than {MAX_EVENTS} events: a process is in a busy loop")
        return self._queue.step(until)

    # Faults.

    def _up(self) -> list[SimulatedNode]:
        return [node for node in self.nodes if node.is_up]

    def _crash(self) -> None:
        up = self._up()
        if up:
            together = self._rng.random() < 0.1
            for node in up if together else [self._rng.choice(up)]:
                node.crash(power_lost=self._rng.random() < self._rates.power)
                self._restart_later(node)

    def _lose_disk(self) -> None:
        node = self._rng.choice(self.nodes)
        others = [other.storage for other in self.nodes if other is not node]
        if node.is_up and can_spare_disk(others, DIRECTORY):
            node.crash(power_lost=True)
            node.replace_disk(keeps_voters=True)
            self._restart_later(node)

    def _restart_later(self, node: SimulatedNode) -> None:
        self._chances.after(self._rates.down, self._restart, node)

    def _restart(self, node: SimulatedNode) -> None:
        if self._heals and not node.is_up:
            node.start()

    def _two(self) -> tuple[int, int] | None:
        if len(self.nodes) < 2:
            return None
        a, b = self._rng.sample(self.nodes, 2)
        return a.node_id, b.node_id

    def _reset(self) -> None:
        if pair := self._two():
            self._network.reset(*pair)

    def _disconnect(self) -> None:
        pair = self._two()
        if pair is None:
            return
        a, b = pair
        match self._rng.randrange(4):
            case 0:
                disconnects = [(a, b)]
            case 1:
                disconnects = [(a, b), (b, a)]
            case 2:
                disconnects = [(a, other.node_id) for other in self.nodes if other.node_id != a]
            case _:
                others = [other.node_id for other in self.nodes if other.node_id != a]
                disconnects = [(a, other) for other in others] + [(other, a) for other in others]
        for sender, receiver in disconnects:
            self._network.disconnect(sender, receiver)
            self._chances.after(self._rates.disconnect_for, self._network.heal, sender, receiver)

    def _pause(self) -> None:
        up = self._up()
        if up:
            node = self._rng.choice(up)
            node.pause()
            self._chances.after(self._rates.pause_for, node.resume)

    def _stall(self) -> None:
        node = self._rng.choice(self.nodes)
        node.disk.conditions.stall = self._rng.uniform(0.01, 0.5)
        self._chances.after(self._rates.stall_for, self._end_stall, node)

    def _end_stall(self, node: SimulatedNode) -> None:
        node.disk.conditions.stall = 0.0

    def _resign(self) -> None:
        for node in self._leading():
            if not node.paused and node.driver is not None:
                node.do(node.driver.resign)

    def _seesaw(self) -> None:
        """Isolate a leader with a follower whose replies stall, let the others proceed, then swap back.

        If the old leader is re-elected before the replies arrive, they refer to a log that has since been
        replaced.
        """
        leading = self._leading()
        if not leading or len(self.nodes) < 3:
            return
        leader = self._rng.choice(leading).node_id
        follower = self._rng.choice([node.node_id for node in self.nodes if node.node_id != leader])
        others = [node.node_id for node in self.nodes if node.node_id not in (leader, follower)]
        between = [(a, b) for a in (leader, follower) for b in others]
        self._disconnect_for(self._rng.uniform(0.9, 1.3), between + [pair[::-1] for pair in between])
        self._disconnect_for(self._rng.uniform(1.7, 2.5), [(follower, leader)])
        now = self._queue.time()
        self._clients_reach = {leader}
        self._queue.call_at(now + 1.8, self._end_seesaw)
        self._queue.call_at(now + 1.4, self._disconnect_for, 1.5, [(leader, follower)])
        for delay in (1.41, 1.45, 1.5, 1.55):
            self._queue.call_at(now + delay, self._resign)

    def _end_seesaw(self) -> None:
        self._clients_reach = {node.node_id for node in self.nodes}

    def _leading(self) -> list[SimulatedNode]:
        return [
            node for node in self.nodes if node.driver is not None and node.driver.leading_term is not None
        ]

    def _disconnect_for(self, seconds: float, directions: Sequence[tuple[int, int]]) -> None:
        for sender, receiver in directions:
            self._network.disconnect(sender, receiver)
            self._queue.call_at(self._queue.time() + seconds, self._network.heal, sender, receiver)

    def _propose(self) -> None:
        stale = self._rng.random() < self._rates.stale
        for node in self.nodes:
            if node.node_id in self._clients_reach:
                node.propose(stale=stale)

    # The end.

    def _heal(self) -> None:
        self._network.heal_all()
        for node in self.nodes:
            node.disk.conditions.stall = 0.0
            self._restart(node)
            node.resume()

    def _converge(self) -> None:
        """Require all committed records, and a new record, to reach every node."""
        committed = self.invariants.committed_records
        acknowledged = self.invariants.acknowledged
        deadline = self._queue.time() + CONVERGENCE_TIMEOUT
        while self._step(deadline):
            if self.invariants.acknowledged > acknowledged and all(
                node.next_offset > committed or self._is_left_out(node) for node in self.nodes
            ):
                return
        raise InvariantError(f"no progress in {CONVERGENCE_TIMEOUT} s after all faults were healed")

    def _is_left_out(self, node: SimulatedNode) -> bool:
        return self._changing is not None and self._changing.is_left_out(node)

    def result(self, seed: int, problem: str | None) -> QuorumResult:
        """Build the history's result."""
        counters = [node.driver.counters for node in self.nodes if node.driver is not None]
        return QuorumResult(
            seed=seed,
            problem=problem,
            trace=self.invariants.trace.checksum,
            acknowledged=self.invariants.acknowledged,
            elections=sum(counter.elections for counter in counters),
            snapshots_installed=sum(counter.snapshots_installed for counter in counters),
            voter_changes=0 if self._changing is None else self._changing.changes,
            lost_disks=0 if self._changing is None else self._changing.lost_disks,
            exercised=tuple(sorted(self._hard_cases.counts.items())),
        )


def run_history(seed: int, scenario: Scenario = RANDOM) -> QuorumResult:
    """Run one history. `problem` reports a violated invariant or a node's exception."""
    history = QuorumHistory(seed, scenario)
    try:
        history.run()
    except (InvariantError, AssertionError, LookupError, ValueError, TypeError, StorageError) as error:
        return history.result(seed, f"{type(error).__name__}: {error}")
    return history.result(seed, None)
