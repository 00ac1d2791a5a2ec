"""Draws a small cluster whose registry often moves. The history runs as in `chaos.cluster.simulation`."""

from collections.abc import Callable, Mapping
from dataclasses import replace

from chaos.cluster.checks.invariants import ReplicationInvariants
from chaos.cluster.clients.clients import SimulatedClient
from chaos.cluster.clients.key_writers import SETTINGS as COMPACTION_SETTINGS
from chaos.cluster.plan import Plan
from chaos.cluster.simulation import FIRST_CONTROLLER, AllFaults, ClusterHistory, ClusterResult, outcome_of
from chaos.registry.clients import LastSchemaReader, SchemaReader, SchemaWriter
from chaos.registry.ledger import Ledger
from chaos.simulation.scenario import RANDOM, Scenario
from metadata.image import SCHEMAS

FAULTS: Mapping[str, tuple[float, float, float]] = {
    "kill-registry": (1.5, 5.0, 0.2),
    "depose-registry": (2.0, 6.0, 0.4),
    "kill": (2.0, 8.0, 0.6),
    "power-cut": (2.0, 6.0, 0.6),
    "power-cut-all": (4.0, 10.0, 0.5),
    "leave": (2.0, 6.0, 0.7),
    "pause": (2.0, 6.0, 0.6),
    "one-way-cut": (1.0, 4.0, 0.6),
    "isolate": (3.0, 8.0, 0.7),
    "reconnect": (0.2, 2.0, 0.5),
    "late-metadata": (1.0, 4.0, 0.6),
    "replace-disk": (2.0, 6.0, 0.7),
    "stay-away": (3.0, 8.0, 0.7),
}
"""Like `chaos.cluster.conditions.FAULTS`."""
SHORTER = 0.4
"""The share of a plan's length that a history takes."""
FIRST_WRITER = 40
FIRST_READER = 45
LAST_READER = 50


def draw_scenario(plan: Plan) -> Scenario:
    """The plan's scenario, with values from the seed for what the scenario leaves open."""
    rng = plan.chance("registry")
    every = {
        kind: rng.uniform(low, high)
        for kind, (low, high, missing) in FAULTS.items()
        if rng.random() >= missing
    }
    shape = {
        **dict.fromkeys(("producers", "readers", "members", "copiers"), 0),
        "controllers": 1,
        "partitions": 1,
        "min_isr": 2,
        "roll": 0.5,
        "rare_clients": (),
        "trial_disconnects": (),
    }
    rates = {"every": every, "down": rng.uniform(0.05, 1.5), "lasting": rng.uniform(0.3, 2.0)}
    return Scenario({**shape, **plan.scenario.shape}, {**rates, **plan.scenario.rates})


class RegistryFaults(AllFaults):
    """Adds faults that aim at the registry's coordinator."""

    def _common_actions(self) -> dict[str, Callable[[], str | None]]:
        own = {"kill-registry": self._kill_registry, "depose-registry": self._depose_registry}
        return super()._common_actions() | own

    def _kill_registry(self) -> str | None:
        if (victim := self._coordinator(SCHEMAS, "")) is None or self._loss_budget.is_spent():
            return None
        return self._end_all([victim], power_lost=False)

    def _depose_registry(self) -> str | None:
        """Let the controller take the coordinator for dead, long before the coordinator notices."""
        if (victim := self._coordinator(SCHEMAS, "")) is None:
            return None
        self._streams.reset(victim.node_id, FIRST_CONTROLLER)
        self._streams.disconnect(FIRST_CONTROLLER, victim.node_id)
        self._lasting(lambda: self._heal_link(FIRST_CONTROLLER, victim.node_id))
        return str(victim.node_id)


class RegistryHistory(ClusterHistory):
    """Runs one plan."""

    faults_class = RegistryFaults

    def __init__(self, plan: Plan, *, printed: bool = False) -> None:
        super().__init__(
            replace(plan, length=plan.length * SHORTER, scenario=draw_scenario(plan)), printed=printed
        )
        self._ledger = Ledger()

    def _new_invariants(self) -> ReplicationInvariants:
        return ReplicationInvariants(self, self.trace, cleaner_runs=True)

    def _settings(self) -> dict[str, str]:
        return super()._settings() | COMPACTION_SETTINGS

    def _rare_clients(self) -> list[SimulatedClient]:
        context = self._context
        ledger = self._ledger
        self._faults.happen_now("late-metadata")  # one broker misses the creation of the topic
        return [
            *(SchemaWriter(context, FIRST_WRITER + number, ledger) for number in range(3)),
            *(SchemaReader(context, FIRST_READER + number, ledger) for number in range(self._shape.brokers)),
        ]

    def _last(self) -> list[SimulatedClient]:
        return [*super()._last(), LastSchemaReader(self._context, LAST_READER, self._ledger)]

    def result(self, problem: str | None) -> ClusterResult:
        """Counts the judged responses as operations."""
        return super().result(problem)._replace(operations=self._ledger.responses)


def run_history(seed: int, scenario: Scenario = RANDOM) -> ClusterResult:
    """As `chaos.cluster.simulation.run_history`."""
    return outcome_of(RegistryHistory(Plan(seed, scenario=scenario)))
