"""Decides whether the nodes may take the next step of a rollover. Plain calls, no I/O."""

from collections.abc import Mapping

from kraft.server.config import Address
from kraft.server.joining.exchange import Standing


def obstacle_to_step(own: Standing, others: Mapping[Address, Standing], voters: int) -> str | None:
    """The reason to wait, by the answers of the nodes that run. A node that is off catches up later.

    The step must disconnect no running node. One wrong clock must not shorten the clients' time, so as many
    nodes must find the step due as make a majority of the voters.
    """
    if own.obstacle:
        return f"this node {own.obstacle}"
    for address, other in others.items():
        if other.obstacle:
            return f"the node at {address} {other.obstacle}"
        if other.version != own.version:
            return f"the node at {address} has not completed the last step. See its log."
    agreeing = sum(progress.is_due for progress in (own, *others.values()))
    needed = voters // 2 + 1
    if agreeing < needed:
        return (
            f"{needed} nodes must agree that the step is due, and {agreeing} do. "
            "Start the other nodes, and check the clocks."
        )
    return None
