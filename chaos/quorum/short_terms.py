"""Cuts off one leader after another, each at a moment that leaves uncommitted entries behind.

Faults at random times rarely do that twice in a row, which the hard cases of Raft need; see `hard_cases`.
No process ends meanwhile, so each remembers its earlier leaderships.
"""

from collections.abc import Callable, Collection, Sequence
from functools import partial

from chaos.quorum.hard_cases import has_entry
from chaos.quorum.node import QuorumContext, SimulatedNode
from kraft.server.quorum.driver import QuorumDriver

TERMS = 7
_ELECTION = 1.5
"""Seconds to wait for the next leader."""
_LONGEST_TERM = 0.3


class ShortTerms:
    """`change_voters` asks the leader for a change, if the quorum is dynamic."""

    def __init__(
        self,
        context: QuorumContext,
        nodes: Sequence[SimulatedNode],
        run_until: Callable[[Callable[[], bool], float], bool],
        change_voters: Callable[[], None],
    ) -> None:
        self._rng = context.rng
        self._network = context.network
        self._nodes = {node.node_id: node for node in nodes}
        self._run_until = run_until
        self._change_voters = change_voters
        self._term = 0
        self._former_leaders: list[int] = []

    def run(self) -> None:
        """Run the terms. The last leader stays cut off."""
        for _ in range(TERMS):
            self._run_until(lambda: self._new_leader() is not None, _ELECTION)
            self._network.heal_all()
            if (leader := self._new_leader()) is not None:
                self._end_term(leader)

    def _drivers(self) -> dict[int, QuorumDriver]:
        return {node_id: node.driver for node_id, node in self._nodes.items() if node.driver is not None}

    def _new_leader(self) -> SimulatedNode | None:
        for node in self._nodes.values():
            if node.driver is not None and (node.driver.leading_term or 0) > self._term:
                return node
        return None

    def _end_term(self, node: SimulatedNode) -> None:
        leader = node.driver
        rng = self._rng
        assert leader is not None
        self._term = leader.term
        log = leader.log
        inherited = log.last_index
        while inherited > log.first_index and log.term_at(inherited) == self._term:
            inherited -= 1
        old_entry = inherited, log.term_at(inherited)
        others = {node_id: driver for node_id, driver in self._drivers().items() if driver is not leader}
        rivals = [node_id for node_id, driver in others.items() if driver.log.last_term > old_entry[1]]
        if rivals and rng.random() < 0.7:
            self._spread_only(old_entry, node.node_id, others, rivals)
        elif not self._former_leaders or rng.random() < 0.6:
            self._run_until(lambda: leader.leadership.leader_id == node.node_id, _LONGEST_TERM)
            self._run_until(lambda: False, rng.uniform(0.0, _LONGEST_TERM / 3))
            if self._former_leaders and not node.paused and rng.random() < 0.3:
                node.do(partial(leader.resign, self._former_leaders[-1]))
                self._run_until(lambda: leader.leading_term is None, _LONGEST_TERM)
            self._change_voters()
        self._former_leaders.append(node.node_id)
        if leader.leading_term is not None:
            self._cut_off_with_minority(node.node_id, leader.voters.ids)

    def _spread_only(
        self, old_entry: tuple[int, int], leader: int, others: dict[int, QuorumDriver], rivals: Sequence[int]
    ) -> None:
        """Let a leader pass on its inherited entries, but none of its own: figure 8 of the Raft paper.

        The `rivals` get nothing. Their last entries are newer, so they can still be elected.
        """
        waiting = dict(others)

        def stop_served_followers() -> bool:
            for node_id, follower in tuple(waiting.items()):
                if node_id in rivals or has_entry(follower.log, *old_entry):
                    self._network.disconnect(leader, node_id)
                    del waiting[node_id]
            return False

        self._run_until(stop_served_followers, _LONGEST_TERM)

    def _cut_off_with_minority(self, leader: int, voters: Collection[int]) -> None:
        """The minority goes on acknowledging entries that can never be committed."""
        followers = [voter for voter in voters if voter != leader]
        inside = [leader, *self._rng.sample(followers, max(0, len(followers) // 2 - 1))]
        for one in inside:
            for other in self._nodes:
                if other not in inside:
                    self._network.disconnect(one, other)
                    self._network.disconnect(other, one)
