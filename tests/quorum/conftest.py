"""A quorum in virtual time whose nodes record their state machine events."""

import random
from collections.abc import Callable, Sequence

import pytest

from chaos.quorum.invariants import QuorumInvariants
from chaos.quorum.node import QuorumContext, SimulatedNode
from chaos.simulation.disk import DiskConditions
from chaos.simulation.network import NetworkConditions, SimulatedNetwork
from chaos.simulation.virtual_time import EventQueue
from kraft.server.quorum.config import QuorumConfig
from kraft.server.quorum.driver import QuorumDriver
from metadata.log import CommittedBatch, Leadership, ProposalOutcome
from tests.quorum.watched_driver import WatchedDriver


class RecordingNode(SimulatedNode):
    """A simulated node with a state machine that is a list of records. Survives crashes as the node does."""

    def __init__(self, context: QuorumContext, config: QuorumConfig, disk: DiskConditions) -> None:
        super().__init__(context, config, disk)
        self.records: list[bytes] = []
        self.batches: list[CommittedBatch] = []
        self.leaderships: list[Leadership] = []
        self.events: list[str] = []
        self.snapshots_seen = 0

    @property
    def log(self) -> QuorumDriver:
        assert self.driver is not None
        return self.driver

    def start(self, voters: tuple[int, ...] | None = None) -> None:
        self.records.clear()
        super().start(voters)

    @property
    def origin(self) -> str | None:
        return self.origin_of(self.records[0]) if self.records else None

    def on_committed(self, batch: CommittedBatch) -> None:
        assert batch.first_offset == len(self.records)
        self.records += batch.records
        self.batches.append(batch)
        self.events.append(f"committed {batch.first_offset}")

    def load_snapshot(self, snapshot: bytes, next_offset: int) -> Callable[[], None]:
        return lambda: self._restore(snapshot, next_offset)

    def _restore(self, snapshot: bytes, next_offset: int) -> None:
        self.records[:] = snapshot.split(b",")[:-1]
        self.snapshots_seen += 1
        assert len(self.records) == next_offset

    def on_leadership(self, leadership: Leadership) -> None:
        self.leaderships.append(leadership)
        self.events.append(f"leader {leadership.leader_id} of term {leadership.term}")

    def take_snapshot(self) -> Callable[[], bytes]:
        state = b"".join(record + b"," for record in self.records)
        return lambda: state


class Unwatched(QuorumInvariants):
    """Disables the invariants: these tests use their own records and checks."""

    def after_event(self, node_id: int, driver: QuorumDriver) -> None:
        pass

    def forget_starts(self) -> None:
        """Let a node return with fewer entries."""
        self.voters = Unwatched().voters


class Cluster:
    """Nodes 1 to n, started; `run` lets virtual time pass."""

    def __init__(self, count: int, seed: int = 1, **settings: float) -> None:
        self.rng = random.Random(seed)
        self.queue = EventQueue()
        self.network = SimulatedNetwork(self.queue, self.rng, NetworkConditions())
        self.invariants = Unwatched()
        context = QuorumContext(self.queue, self.network, self.invariants, self.rng)
        self._context = context
        voters = tuple(range(1, count + 1))
        self.nodes = [
            RecordingNode(
                context,
                QuorumConfig(node_id=voter, voters=voters, **settings),  # type: ignore[arg-type]
                DiskConditions(),
            )
            for voter in voters
        ]
        for node in self.nodes:
            node.start()

    def node(self, node_id: int) -> RecordingNode:
        return self.nodes[node_id - 1]

    def new_node(self, node_id: int, voters: tuple[int, ...]) -> RecordingNode:
        """A node with an empty disk, which is neither started nor among `nodes`."""
        return RecordingNode(self._context, QuorumConfig(node_id, voters), DiskConditions())

    def others(self, node: RecordingNode) -> list[RecordingNode]:
        return [other for other in self.nodes if other is not node]

    def run(self, seconds: float) -> None:
        until = self.queue.time() + seconds
        while self.queue.step(until):
            pass

    def until(self, holds: Callable[[], bool], bound: float = 10.0) -> float:
        """Advance time until the condition holds; return the elapsed seconds. Fails after `bound`."""
        begin = self.queue.time()
        while not holds():
            assert self.queue.step(begin + bound), f"not within {bound} s"
        return self.queue.time() - begin

    def leader(self) -> RecordingNode:
        """Wait for a node to report that it leads, and return it."""
        self.until(lambda: any(self._leads(node) for node in self.nodes))
        return next(node for node in self.nodes if self._leads(node))

    @staticmethod
    def _leads(node: RecordingNode) -> bool:
        return node.driver is not None and node.driver.leadership.leader_id == node.node_id

    def propose(self, node: RecordingNode, records: Sequence[bytes]) -> list[ProposalOutcome]:
        """Propose at the node's term and offset; the list gets the outcome later."""
        outcomes: list[ProposalOutcome] = []
        term = node.log.leadership.term
        node.do(lambda: node.log.propose(term, node.log.next_offset, records, outcomes.append))
        return outcomes

    def commit(self, records: Sequence[bytes]) -> None:
        """Commit records through the current leader."""
        outcomes = self.propose(self.leader(), records)
        self.until(lambda: bool(outcomes))
        assert outcomes == [ProposalOutcome.COMMITTED]

    def isolate(self, node_id: int) -> None:
        for other in self.nodes:
            if other.node_id != node_id:
                self.network.disconnect(node_id, other.node_id)
                self.network.disconnect(other.node_id, node_id)


MakeCluster = Callable[..., Cluster]


@pytest.fixture(scope="session")
def make_cluster() -> MakeCluster:
    return Cluster


@pytest.fixture(autouse=True)
def watched_drivers(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each simulated node checks its messages and reports."""
    monkeypatch.setattr("chaos.quorum.node.QuorumDriver", WatchedDriver)
