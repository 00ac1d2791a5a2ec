"""Draws a small cluster with frequent faults. The history runs as in `chaos.cluster.simulation`."""

from collections.abc import Mapping
from dataclasses import replace

from chaos.cluster.plan import Plan
from chaos.cluster.simulation import ClusterHistory, ClusterResult, outcome_of
from chaos.simulation.scenario import RANDOM, Scenario

FAULTS: Mapping[str, tuple[float, float, float]] = {
    "kill": (0.8, 4.0, 0.3),
    "power-cut": (0.5, 3.0, 0.5),
    "power-cut-all": (2.0, 6.0, 0.3),
    "kill-controller": (2.0, 6.0, 0.7),
    "leave": (1.0, 4.0, 0.6),
    "pause": (1.0, 4.0, 0.5),
    "cut-follower": (1.0, 4.0, 0.4),
    "one-way-cut": (0.5, 3.0, 0.6),
    "isolate": (2.0, 5.0, 0.7),
    "reconnect": (0.2, 2.0, 0.5),
    "delay": (1.0, 4.0, 0.6),
    "lose-isr-answer": (0.5, 2.0, 0.6),
    "late-metadata": (1.0, 4.0, 0.6),
    "elect": (0.3, 2.0, 0.5),
    "min-isr": (0.5, 3.0, 0.7),
    "slow-disk": (1.0, 4.0, 0.6),
    "replace-disk": (0.5, 3.0, 0.7),
    "bit-flip": (0.5, 3.0, 0.7),
}
"""Like `chaos.cluster.conditions.FAULTS`."""
CLIENTS: Mapping[str, float] = {"steady-clients": 1.0, "old-producers": 0.15, "topic-recreators": 0.15}
"""The share of the histories with each kind of client."""
SHORTER = 0.3
"""The share of a plan's length that a history takes."""


def draw_scenario(plan: Plan) -> Scenario:
    """The plan's scenario, with values from the seed for what the scenario leaves open."""
    rng = plan.chance("replication")
    every = {
        kind: rng.uniform(low, high)
        for kind, (low, high, missing) in FAULTS.items()
        if rng.random() >= missing
    }
    brokers = rng.choice((3, 3, 3, 4, 5))
    replicas = min(brokers, rng.choice((2, 3, 3, 3, 4)))
    shape = {
        "controllers": 1,
        "brokers": brokers,
        "replicas": replicas,
        "partitions": rng.choice((1, 1, 2)),
        "min_isr": 1 if "min-isr" in every else rng.randint(1, replicas),
        "roll": rng.choice((None, 0.5)),
        "lag": rng.choice((0.8, 1.5)),
        "latency": rng.choice((0.001, 0.005, 0.02)),
        "fetch_bytes": rng.choice((None, 100)),
        "producers": 0,
        "readers": 1,
        "members": 0,
        "copiers": 0,
        "rare_clients": tuple(kind for kind, share in CLIENTS.items() if rng.random() < share),
        "trial_disconnects": (),
    }
    rates = {"every": every, "down": rng.uniform(0.05, 1.0), "lasting": rng.uniform(0.1, 2.0)}
    return Scenario({**shape, **plan.scenario.shape}, {**rates, **plan.scenario.rates})


class ReplicationHistory(ClusterHistory):
    """Runs one plan."""

    def __init__(self, plan: Plan, *, printed: bool = False) -> None:
        super().__init__(
            replace(plan, length=plan.length * SHORTER, scenario=draw_scenario(plan)), printed=printed
        )

    def _converge(self) -> None:
        super()._converge()
        if "bit-flip" not in self._rates.every:  # no checksum covers the leader epoch of a batch
            self._check_epochs()


def run_history(seed: int, scenario: Scenario = RANDOM) -> ClusterResult:
    """As `chaos.cluster.simulation.run_history`."""
    return outcome_of(ReplicationHistory(Plan(seed, scenario=scenario)))
