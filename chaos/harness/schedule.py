"""Runs nemeses one at a time, in an order drawn from the seed. The cluster must recover after each."""

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from dataclasses import dataclass, field
from random import Random

from chaos.harness.nemeses.base import Nemesis
from chaos.harness.nemeses.registry import NEMESES
from chaos.harness.stage import Stage

BOUND = 90.0
"""Timeout in seconds for each phase of a fault: injection, healing and recovery."""


@dataclass(slots=True)
class InjectedFault:
    """One fault of a run; times are seconds of the monotonic clock, None while it lasts.

    `healed` is when the nemesis was undone, `recovered` when every replica was in sync again.
    """

    name: str
    began: float
    target: str = ""
    hit: Sequence[int] = ()
    healed: float | None = None
    recovered: float | None = None


@dataclass(slots=True)
class Schedule:
    """Runs nemeses until `deadline`, at least `every` seconds apart."""

    stage: Stage
    names: Sequence[str]
    seed: int
    every: float
    faults: list[InjectedFault] = field(default_factory=list)
    present: str = ""

    async def run(self, deadline: float, is_enough: Callable[[], bool] = bool) -> None:
        """Inject at least one fault, since a run without any shows nothing. End early if `is_enough`.

        Raises NotRecoveredError if the cluster does not recover within BOUND.
        """
        for number, name in enumerate(self._names()):
            now = time.monotonic()
            is_over = now + self.every > deadline or is_enough()
            if is_over and self.faults:
                return
            await self._inject_and_heal(NEMESES[name](self.stage, Random(f"{self.seed}/{number}")))
            rest = min(now + self.every, deadline) - time.monotonic()
            await asyncio.sleep(max(min(0.5, self.every), rest))

    def _names(self) -> Iterator[str]:
        """Yield all nemesis names equally often, in random order."""
        rng = Random(f"{self.seed}/order")
        while True:
            yield from rng.sample(self.names, len(self.names))

    async def _inject_and_heal(self, nemesis: Nemesis) -> None:
        fault = InjectedFault(nemesis.name, time.monotonic())
        self.faults.append(fault)
        self.present = nemesis.name
        async with _bounded(f"{nemesis.name} could not be injected"):
            fault.target = await nemesis.inject()
        fault.hit = nemesis.hit
        self.present = f"{nemesis.name}: {fault.target}"
        await asyncio.sleep(min(nemesis.rng.uniform(*nemesis.hold), self.every * 0.6))
        async with _bounded(f"{nemesis.name} ({fault.target}) could not be healed"):
            await nemesis.heal()
        fault.healed = time.monotonic()
        self.present = f"recovering from {nemesis.name}"
        async with _bounded(f"the cluster did not recover from {nemesis.name} ({fault.target})"):
            await self.stage.until_recovered()
        fault.recovered = time.monotonic()
        self.present = ""


class NotRecoveredError(Exception):
    """A phase of a fault took longer than BOUND. The run fails regardless of its history."""


@contextlib.asynccontextmanager
async def _bounded(complaint: str) -> AsyncIterator[None]:
    try:
        async with asyncio.timeout(BOUND):
            yield
    except TimeoutError:
        raise NotRecoveredError(f"{complaint} within {BOUND:.0f} s") from None
