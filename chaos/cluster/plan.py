"""Identifies a history: a seed, minus the parts that shrinking removed."""

import random
from dataclasses import dataclass, replace

from chaos.simulation.scenario import RANDOM, Scenario

TOPIC = "orders"
"""The topic of the writers and readers."""
LENGTH = 25.0
"""Virtual seconds of workload and faults. With startup and convergence a history takes about thirty."""


@dataclass(frozen=True, slots=True)
class Plan:
    """The inputs of one history.

    `without` lists omitted parts: a fault kind (`pause`), one occurrence (`pause#3`), or a client
    (`writer-1`). `length` is the duration of workload and faults in virtual seconds.
    """

    seed: int
    without: frozenset[str] = frozenset()
    length: float = LENGTH
    scenario: Scenario = RANDOM

    def chance(self, purpose: str) -> random.Random:
        """A separate random generator per purpose, so that omitting one part does not change the others."""
        return random.Random(f"{self.seed}:{purpose}")

    def has(self, name: str) -> bool:
        """Whether the history includes `name`."""
        return name not in self.without

    def less(self, name: str) -> Plan:
        """A copy of the plan without `name`."""
        return replace(self, without=self.without | {name})

    def arguments(self) -> str:
        """Command-line arguments that replay this plan."""
        parts = [f"--seed {self.seed}"]
        if self.without:
            parts.append(f"--without {','.join(sorted(self.without))}")
        if self.length != LENGTH:
            parts.append(f"--length {self.length:g}")
        return " ".join(parts)
