"""Simulates CPU time: a callback blocks its loop in proportion to the function calls it makes.

In the other simulations callbacks take no virtual time, so work never delays a timer. Counting calls slows
the simulation down but is deterministic.

Once a callback has used its free calls, its node's clock advances with each further call. Work that watches
the clock then ends its turn, as it does on a real machine. Work that does not goes on blocking the loop.
"""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import Context
from functools import partial
from typing import Any

from chaos.cluster.machines import loops
from chaos.cluster.machines.loops import Call, ProcessLoop
from chaos.simulation.planting import replaced
from chaos.simulation.virtual_time import SimulatedClock

FREE = 4000
"""Function calls that a callback may make at no cost."""


class _CallMeter:
    """Counts the calls of the running callback. Each takes `seconds`."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._calls = 0

    def run(self, loop: ProcessLoop, callback: Callable[..., object], *args: Any) -> None:
        """Run a callback, and block its loop afterwards."""
        sys.setprofile(self._count)
        try:
            callback(*args)
        finally:
            sys.setprofile(None)
            calls = self._calls
            self._calls = 0
            # The host's loop runs the disks and the network. If it were blocked, nothing could wake it.
            if calls > FREE and loop is not loop.simulator.host:
                loop.work(calls * self._seconds)

    def _count(self, _frame: object, event: str, _argument: object) -> None:
        self._calls += event == "call"

    def overtime(self) -> float:
        """The seconds that the running callback has taken beyond its free calls."""
        return max(0, self._calls - FREE) * self._seconds


@contextmanager
def costly_work(seconds: float) -> Iterator[None]:
    """Inside the block, charge `seconds` per Python function call to callbacks that make many calls."""
    meter = _CallMeter(seconds)

    class CostlyCall(Call):
        __slots__ = ()

        def __init__(
            self,
            loop: ProcessLoop,
            callback: Callable[..., object],
            args: tuple[Any, ...],
            context: Context | None,
            when: float = 0.0,
        ) -> None:
            super().__init__(loop, partial(meter.run, loop, callback), args, context, when)

    def monotonic(clock: SimulatedClock) -> float:
        return clock.scheduler.time() + meter.overtime()

    with replaced([(loops, "Call", CostlyCall), (SimulatedClock, "monotonic", monotonic)]):
        yield
