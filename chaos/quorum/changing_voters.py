"""An operator who changes the voters of a dynamic quorum, and the faults that cost a node its disk.

Neither ever leaves a set of voters without a majority of intact disks, since only a recovery would help then.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from uuid import UUID

from chaos.quorum.node import DIRECTORY, QuorumContext, SimulatedNode
from kafkawire.errors import KafkaError
from kraft.server.quorum.driver import QuorumDriver
from kraft.server.quorum.storage.stored import LOG_DIRECTORY, MEMBER_FILE, STATE_FILE
from kraft.server.quorum.voter_set import Voter, VoterSet

_JOURNAL = f"{DIRECTORY}/{LOG_DIRECTORY}"
_RETRY = 0.05
"""Seconds between two attempts to make the quorum dynamic."""
_BOOTSTRAP = 0.4
"""Seconds between two questions of a leaderless node to its bootstrap servers."""


class ChangingVoters:
    """Acts on all nodes of one history. `restart_later` is called with each node that a fault has stopped."""

    def __init__(
        self,
        context: QuorumContext,
        nodes: Sequence[SimulatedNode],
        restart_later: Callable[[SimulatedNode], None],
    ) -> None:
        self.context = context
        self._nodes = nodes
        self._restart_later = restart_later
        self._lost: set[UUID] = set()
        self.changes = 0
        self.lost_disks = 0

    def begin(self) -> None:
        """Make the quorum dynamic, and serve as the bootstrap servers from now on."""
        self._make_dynamic()
        self._bootstrap()

    def is_dynamic(self) -> bool:
        """Whether the first set of voters is committed."""
        return self.context.invariants.voters.committed is not None

    def is_left_out(self, node: SimulatedNode) -> bool:
        """Whether a node is no voter and cannot find the quorum, since its settings list static voters."""
        committed = self.context.invariants.voters.committed
        if node.driver is None or committed is None or committed.get(node.node_id) is not None:
            return False
        return bool(node.driver.voters.voters) and not node.driver.voters.is_dynamic

    def _running(self) -> list[tuple[SimulatedNode, QuorumDriver]]:
        return [(node, node.driver) for node in self._nodes if node.driver is not None and not node.paused]

    def _later(self, seconds: float, action: Callable[[], None]) -> None:
        self.context.scheduler.call_at(self.context.scheduler.time() + seconds, action)

    def _make_dynamic(self) -> None:
        if not self.is_dynamic():
            for node, driver in self._running():
                if driver.leading_term is not None:
                    node.do(partial(driver.make_dynamic, self._count))
            self._later(_RETRY, self._make_dynamic)

    def _bootstrap(self) -> None:
        committed = self.context.invariants.voters.committed
        if committed is not None:
            for node, driver in self._running():
                if driver.status().leader_id is None and committed is not None:
                    addresses = {node_id: self.context.address_of(node_id) for node_id in committed.ids}
                    node.do(partial(driver.suggest, addresses))
        self._later(_RETRY if committed is None else _BOOTSTRAP, self._bootstrap)

    def _count(self, error: KafkaError | None) -> None:
        self.changes += error is None

    # The operator.

    def change(self) -> None:
        """Ask each node that leads for a change, and sometimes for a second change at once."""
        for node, driver in self._running():
            if driver.leading_term is not None and driver.voters.is_dynamic:
                for _ in range(self.context.rng.choice((1, 1, 2))):
                    self._request(node, driver)

    def _request(self, node: SimulatedNode, driver: QuorumDriver) -> None:
        rng = self.context.rng
        voters = driver.voters
        learners = [Voter(learner.node_id, learner.directory_id) for learner in driver.status().learners]
        if learners and rng.random() < 0.7:
            chosen = rng.choice(learners)
            if (predecessor := voters.get(chosen.node_id)) is None:
                if self._has_intact_majority([voters.with_voter(chosen)]):
                    node.do(partial(driver.add_voter, chosen.node_id, chosen.directory_id, self._count))
                return
            chosen = predecessor
        elif rng.random() < 0.6:
            chosen = rng.choice(voters.voters)
        else:
            return
        if self._has_intact_majority([voters.without(chosen.node_id)]):
            node.do(partial(driver.remove_voter, chosen.node_id, chosen.directory_id, self._count))

    def _has_intact_majority(self, sets: Iterable[VoterSet], *also_lost: UUID) -> bool:
        lost = self._lost.union(also_lost)
        return all(
            sum(voter.directory_id not in lost for voter in one.voters) >= one.majority for one in sets
        )

    # Faults.

    def move(self) -> None:
        """Restart a node at another address."""
        running = self._running()
        if running and self.is_dynamic():
            node, driver = self.context.rng.choice(running)
            if driver.voters.is_dynamic:
                node.crash(power_lost=False)
                self.context.moves[node.node_id] = self.context.moves.get(node.node_id, 0) + 1
                self._restart_later(node)

    def lose_disk(self) -> None:
        """Replace a node's disk, remove its journal, or flip a bit in one of its files."""
        rng = self.context.rng
        running = self._running()
        if not running or not self.is_dynamic():
            return
        node, driver = rng.choice(running)
        directory_id = driver.own.directory_id
        if not self._has_intact_majority(self.context.invariants.voters.possible_sets(), directory_id):
            return
        may_keep_voters = self._may_keep_voters(node)
        node.crash(power_lost=False)
        self._lost.add(directory_id)
        self.lost_disks += 1
        kind = rng.random()
        if kind < 0.4 or not node.storage.exists(f"{DIRECTORY}/{MEMBER_FILE}"):
            node.replace_disk(keeps_voters=may_keep_voters)
        elif kind < 0.5:
            node.storage.remove_for_good(_JOURNAL)
        else:
            self._flip_bit(node)
        self._restart_later(node)

    def _may_keep_voters(self, node: SimulatedNode) -> bool:
        """An empty node with static voters is safe only while no other node has such voters."""
        return (
            node.node_id == 1
            and node.driver is not None
            and len(node.driver.identity.fixed_voters) > 1
            and all(
                simulated.driver is not None and self._is_durably_dynamic(simulated.driver)
                for simulated in self._nodes
            )
        )

    @staticmethod
    def _is_durably_dynamic(driver: QuorumDriver) -> bool:
        return driver.committed_voters.is_dynamic and driver.log.synced_index >= driver.applied_index

    def _flip_bit(self, node: SimulatedNode) -> None:
        rng = self.context.rng
        names = node.storage.list(_JOURNAL)
        ending = rng.choice((".log", ".log", ".checkpoint", STATE_FILE, ""))
        paths = [f"{_JOURNAL}/{name}" for name in names if name.endswith(ending)]
        path = rng.choice(paths if paths and ending else [*paths, f"{DIRECTORY}/{MEMBER_FILE}"])
        if size := node.storage.open(path).size():
            node.storage.flip_bit(path, rng.randrange(8 * size))
