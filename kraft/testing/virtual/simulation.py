"""The interface between a simulated test and its history. `chaos.applications` implements the interface."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal, Protocol, get_args

if TYPE_CHECKING:
    from kraft.sdk.typed_topic import TypedTopic


FaultKind = Literal[
    "node-crash",
    "node-pause",
    "node-clock",
    "network-split",
    "slow-network",
    "silent-connection",
    "service-crash",
    "service-stop",
    "service-pause",
    "service-clock",
]
"""The name of a kind of fault, such as "node-crash" or "network-split"."""

ALL_FAULTS: frozenset[FaultKind] = frozenset(get_args(FaultKind))
"""Every kind of fault that a simulation can inject."""


class Simulation(Protocol):
    """One history of a simulated test. All times are virtual seconds."""

    @property
    def seed(self) -> int:
        """The number that determines this history."""

    @property
    def now(self) -> float:
        """Seconds since the test began. This clock never jumps."""

    def service(self, main: Callable[[], Awaitable[object]], *, instances: int = 1) -> None:
        """Run `main()` in simulated processes, which faults crash, cancel and pause.

        A process is restarted after a fault and after an error of the cluster, such as a timeout. Any other
        exception fails the history. A process whose `main` returns is not restarted.
        """

    async def elapse(self, seconds: float) -> None:
        """Let virtual time pass, as `asyncio.sleep` does in a simulation."""

    async def until(self, condition: Callable[[], object]) -> None:
        """Wait until `condition()` is true. The condition is checked ten times a second."""

    async def settle(self, quiet: float = 4.0) -> None:
        """Wait until the faults are over and the services have nothing left to do.

        All replicas are in sync then, no transaction is open, and the sessions of dead group members have
        expired. No task of a queue is running or backing off. After that, no client has sent a record,
        committed a new offset or finished a task for `quiet` seconds.
        """

    async def values[K, V](self, topic: TypedTopic[K, V]) -> list[V]:
        """Read all committed values of a topic, ordered by partition and offset."""


class SimulationError(AssertionError):
    """A history failed. The message is the report, and `seed` replays the history."""

    def __init__(self, report: str, seed: int) -> None:
        super().__init__(report, seed)
        self.seed = seed

    def __str__(self) -> str:
        return str(self.args[0])


@dataclass(frozen=True, slots=True)
class SimulationOptions:
    """The arguments of `simulated` that apply to each history. Raises ValueError."""

    faults: frozenset[FaultKind]
    duration: float
    timeout: float
    brokers: int
    controllers: int
    config: Mapping[str, str]

    def __post_init__(self) -> None:
        if unknown := self.faults - ALL_FAULTS:
            raise ValueError(f"unknown faults {sorted(unknown)}; choose from {sorted(ALL_FAULTS)}")
        if not 0 <= self.duration < self.timeout:
            raise ValueError(f"duration must be at least 0 and below the timeout of {self.timeout:g} s")
        if not (1 <= self.brokers <= 100 and 1 <= self.controllers <= 9):
            raise ValueError("a simulated cluster needs 1 to 100 brokers and 1 to 9 controllers")
