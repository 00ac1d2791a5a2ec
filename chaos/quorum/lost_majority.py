"""Recovers a quorum from one survivor, while the other nodes continue unseen and later return."""

from collections.abc import Callable, Sequence
from dataclasses import replace

from chaos.quorum.invariants import InvariantError
from chaos.quorum.node import DIRECTORY, QuorumContext, SimulatedNode
from chaos.simulation.virtual_time import EPOCH_MS
from kraft.server.quorum.recovery import RecoveryError, plan_recovery, recover

_APART = 0.5
"""Seconds for which the two quorums commit their own records."""
_NOTICED_WITHIN = 5.0


class LostMajority:
    """`run_until` lets virtual time pass until a condition holds, and returns False after a time limit."""

    def __init__(
        self,
        context: QuorumContext,
        nodes: Sequence[SimulatedNode],
        run_until: Callable[[Callable[[], bool], float], bool],
    ) -> None:
        self._context = context
        self._nodes = nodes
        self._run_until = run_until

    def recover(self) -> QuorumContext:
        """Recover, and require every other node to stop and to return empty. Returns the new context."""
        context = self._context
        network = self._context.network
        survivor = context.rng.choice([node for node in self._nodes if node.next_offset])
        assert survivor.driver is not None
        own = survivor.driver.own
        others = [node for node in self._nodes if node is not survivor]
        survivor.crash(power_lost=context.rng.random() < 0.5)
        try:
            plan = plan_recovery(survivor.storage, DIRECTORY, own, {})
        except RecoveryError:  # the only voter, or no record has reached the disk
            survivor.start()
            return context
        recover(survivor.storage, DIRECTORY, plan, EPOCH_MS)
        invariants = context.invariants.after_recovery(own.node_id, plan.next_offset)
        recovered = replace(context, invariants=invariants)
        survivor.context = recovered
        by_id = {node.node_id: node for node in self._nodes}
        network.on_send = lambda sender, *rest: by_id[sender].context.invariants.sent(sender, *rest)
        for other in others:
            network.disconnect(own.node_id, other.node_id)
        survivor.start()
        self._run_until(lambda: False, _APART)
        network.heal_all()
        for node in others:
            self._await_stop(node, survivor)
        for node in others:
            node.context = recovered
            node.start()
        return recovered

    def _await_stop(self, node: SimulatedNode, survivor: SimulatedNode) -> None:
        """Require the survivor to stop a node whose address it knows. Any other node gets an empty disk."""
        assert survivor.driver is not None
        is_dialled = survivor.driver.addresses.get(node.node_id) == self._context.address_of(node.node_id)
        if node.is_superseded or (node.next_offset and is_dialled):
            if not self._run_until(lambda: node.is_superseded, _NOTICED_WITHIN):
                raise InvariantError(f"node {node.node_id} continues with the log from before the recovery")
        else:
            node.crash(power_lost=False)
            node.replace_disk()
