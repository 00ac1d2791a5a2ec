"""The base class of nemeses."""

from abc import ABC, abstractmethod
from collections.abc import Collection
from random import Random
from typing import ClassVar

from chaos.harness.options import StoreKind, Workload
from chaos.harness.stage import Stage


class Nemesis(ABC):
    """A fault that is injected once and healed once. Targets are drawn only from `rng` and stored in `hit`.

    `hold` gives the seconds allowed between injecting and healing. The caller applies timeouts to both calls.
    """

    name: ClassVar[str]
    hold: ClassVar[tuple[float, float]] = (1.5, 4.0)
    in_default: ClassVar[bool] = True

    def __init__(self, stage: Stage, rng: Random) -> None:
        self.stage = stage
        self.rng = rng
        self.hit: list[int] = []

    @classmethod
    def refusal(cls, controllers: int, brokers: int) -> str | None:
        """A one-line reason why this nemesis cannot run here; None if it can."""
        del controllers, brokers
        return None

    @classmethod
    def conflict(cls, store: StoreKind | None, workloads: Collection[Workload]) -> str | None:
        """A one-line reason why this nemesis does not go with these options; None if it does."""
        del store, workloads
        return None

    @abstractmethod
    async def inject(self) -> str:
        """Inject the fault and return a short description of its targets."""

    @abstractmethod
    async def heal(self) -> None:
        """Undo the fault, without waiting for the cluster to recover."""


def needs_three_brokers(brokers: int) -> str | None:
    """`refusal` for nemeses that need a majority of brokers to survive."""
    return None if brokers >= 3 else "needs at least three brokers"


def needs_two_nodes(controllers: int, brokers: int) -> str | None:
    """`refusal` for nemeses that act between two nodes."""
    return "needs at least two nodes" if controllers == brokers == 1 else None
