"""An operator's mistakes with the controllers' files and disks. None may change a committed record."""

import contextlib
from collections.abc import Callable, Sequence
from dataclasses import replace

from chaos.quorum.invariants import InvariantError, QuorumInvariants
from chaos.quorum.node import DIRECTORY, QuorumContext, SimulatedNode
from chaos.simulation.disk import DiskConditions
from kraft.server.quorum.config import QuorumConfig
from kraft.server.quorum.identity import VotersChangedError
from kraft.server.quorum.storage.state_file import decode_state, encode_state
from kraft.server.quorum.storage.stored import LOG_DIRECTORY, STATE_FILE

_STATE_PATH = f"{DIRECTORY}/{LOG_DIRECTORY}/{STATE_FILE}"
_ROUND = 0.05
"""Seconds between two proposals."""


class Mistakes:
    """Makes one mistake with a healthy quorum. `run_for` lets virtual seconds pass."""

    def __init__(
        self, context: QuorumContext, nodes: Sequence[SimulatedNode], run_for: Callable[[float], None]
    ) -> None:
        self._context = context
        self._nodes = nodes
        self._run_for = run_for
        self._voters = tuple(node.node_id for node in nodes)

    def make(self) -> None:
        """Make a mistake, and leave all nodes down."""
        self._run_for(1.0)  # every node stores its identity
        rng = self._context.rng
        mistakes = (self._fewer_voters, self._more_voters, self._empty_majority)
        rng.choice(mistakes if len(self._nodes) > 1 else (self._more_voters,))()
        _stop(self._nodes)

    def _fewer_voters(self) -> None:
        """One node restarts as the only voter, while the others run."""
        node = self._context.rng.choice(self._nodes)
        _stop([node])
        _try_start(node, (node.node_id,))
        self._work(self._nodes, 1.0)

    def _more_voters(self) -> None:
        """All files list new voters, which are a majority."""
        voters = tuple(range(1, 2 * len(self._nodes) + 2))
        self._meet_strangers(self._nodes, voters[len(self._nodes) :], voters)

    def _empty_majority(self) -> None:
        """A majority starts without its disks."""
        left = self._context.rng.sample(self._nodes, len(self._nodes) // 2)
        empty = [node.node_id for node in self._nodes if node not in left]
        self._meet_strangers(left, empty, self._voters)

    def _meet_strangers(
        self, nodes: Sequence[SimulatedNode], empty: Sequence[int], voters: tuple[int, ...]
    ) -> None:
        """Start empty nodes first, so that they begin another log."""
        _stop(self._nodes)
        network = self._context.network
        context = replace(self._context, invariants=QuorumInvariants(first_number=1 << 32))
        strangers = [
            SimulatedNode(context, QuorumConfig(node_id, voters), DiskConditions()) for node_id in empty
        ]
        watched = network.on_send
        network.on_send = lambda *_: None  # strangers vote under the same ids
        for stranger in strangers:
            stranger.start()
        self._work(strangers, 2.5)
        if not all(stranger.next_offset for stranger in strangers):
            raise InvariantError("a majority of empty nodes has not begun a log")
        for node in nodes:
            if context.rng.random() < 0.5:
                forget_identity(node)
            _try_start(node, voters)
        self._work([*strangers, *nodes], 1.0)
        _stop([*strangers, *nodes])
        network.on_send = watched

    def _work(self, nodes: Sequence[SimulatedNode], seconds: float) -> None:
        for _ in range(round(seconds / _ROUND)):
            for node in nodes:
                node.propose(stale=False)
            self._run_for(_ROUND)


def forget_identity(node: SimulatedNode) -> None:
    """Give a stopped node the `quorum-state` of an earlier release."""
    vote, _ = decode_state(node.storage.read_text(_STATE_PATH) or "", _STATE_PATH)
    node.storage.write_text_atomically(_STATE_PATH, encode_state(vote, None))


def _try_start(node: SimulatedNode, voters: tuple[int, ...]) -> None:
    with contextlib.suppress(VotersChangedError):
        node.start(voters)


def _stop(nodes: Sequence[SimulatedNode]) -> None:
    for node in nodes:
        if node.is_up:
            node.crash(power_lost=False)
