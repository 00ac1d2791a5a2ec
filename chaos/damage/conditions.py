"""Draws the cluster, the clients and the faults of a history with damage."""

from collections.abc import Mapping

from chaos.cluster.plan import Plan
from chaos.simulation.scenario import Scenario

DAMAGES: Mapping[str, tuple[float, float, float]] = {
    "damage-stopped": (1.0, 3.0, 0.4),
    "damage-running": (1.0, 3.0, 0.5),
    "damage-controller": (2.0, 5.0, 0.75),
    "revert": (2.0, 5.0, 0.6),
    "clone": (2.5, 6.0, 0.75),
    "wrong-clock": (2.5, 6.0, 0.8),
    "clock-jump": (2.5, 6.0, 0.85),
    "cut-power": (2.0, 5.0, 0.7),
    "empty-machine": (2.5, 6.0, 0.85),
}
"""Like `chaos.cluster.conditions.FAULTS`. Each history has at least one of these kinds."""

COMPANIONS: Mapping[str, tuple[float, float, float]] = {
    "kill": (2.0, 6.0, 0.6),
    "kill-machine": (2.5, 6.0, 0.7),
    "kill-controller": (3.0, 7.0, 0.75),
    "kill-coordinators": (3.0, 7.0, 0.85),
    "power-cut-all": (3.0, 8.0, 0.5),
    "full-disk": (2.5, 6.0, 0.85),
    "one-way-cut": (2.0, 5.0, 0.85),
    "leave": (2.5, 7.0, 0.7),
    "pause": (2.5, 6.0, 0.75),
    "cut": (2.0, 5.0, 0.75),
    "isolate": (2.5, 6.0, 0.8),
    "reconnect": (1.0, 3.5, 0.7),
    "slow-disk": (2.5, 6.0, 0.85),
    "late-metadata": (2.5, 6.0, 0.85),
    "no-space": (2.5, 6.0, 0.7),
    "elect": (1.0, 3.0, 0.3),
    "reassign": (1.0, 3.5, 0.5),
    "drain": (2.5, 6.0, 0.6),
    "stay-away": (3.0, 7.0, 0.8),
    "throttle": (2.5, 6.0, 0.9),
}
"""The faults that destroy no data. They take no account of the damage.

`power-cut-all` takes place only where every batch is synced.
"""

CLIENTS: Mapping[str, float] = {"key-writers": 0.6, "queues": 0.5, "compacted-queues": 0.6, "backlogs": 0.5}
"""The share of the histories with each kind of client. A queue is compacted only beside key writers."""
SCRUB = 4.0
"""Seconds between two verifications of all logs, in half of the histories."""
FOUNDERS = 0.15
"""The share of the histories whose quorum grows from one voter, which is later reverted."""
FAILING_REPAIRS = 0.15
"""The share of the histories in which only a new copy mends a log."""


def draw_scenario(plan: Plan) -> Scenario:
    """The plan's scenario, with values from the seed for what the scenario leaves open."""
    rng = plan.chance("damage")
    further_brokers = rng.choice((0, 0, 1, 2))
    shape = {
        "brokers": rng.choice((3, 3, 4)) + further_brokers,
        "further_brokers": further_brokers,
        "partitions": rng.choice((1, 2)),
        "min_isr": 2,
        "lag": rng.choice((1.5, 3.0)),
        "roll": rng.choice((1.0, 1.0, 4.0)),
        "scrub": rng.choice((None, SCRUB)),
        "producers": 1,
        "readers": rng.choice((0, 1)),
        "members": rng.choice((0, 0, 1)),
        "copiers": rng.choice((0, 1)),
        "rare_clients": tuple(kind for kind, share in CLIENTS.items() if rng.random() < share),
        "trial_disconnects": (),
    }
    every = {}
    for kind, (low, high, missing) in {**DAMAGES, **COMPANIONS}.items():
        chance = plan.chance(f"whether {kind} with damage")
        if chance.random() >= missing:
            every[kind] = chance.uniform(low, high)
    if every.keys().isdisjoint(DAMAGES):
        every["damage-stopped"] = DAMAGES["damage-stopped"][0]
    if plan.chance("whether founder").random() < FOUNDERS:
        shape["controllers"] = 1
        every |= {"change-voters": 0.7, "revert-founder": 1.0}
    rates = {"every": every, "repairs_fail": rng.random() < FAILING_REPAIRS}
    return Scenario({**shape, **plan.scenario.shape}, {**rates, **plan.scenario.rates})
