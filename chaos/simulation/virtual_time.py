"""Time that jumps from one event to the next."""

import heapq
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Protocol

import msgspec


class Timer(Protocol):
    """A scheduled event that can be cancelled."""

    def cancel(self) -> None: ...


class Scheduler(Protocol):
    """The clock interface of simulated networks and disks, implemented by `EventQueue` and `Simulator`."""

    def time(self) -> float:
        """The virtual time in seconds."""

    def call_at(self, when: float, callback: Callable[..., object], *args: Any) -> Timer: ...


class Randomness(Protocol):
    """The part of `random.Random` that the simulations use."""

    def random(self) -> float: ...
    def uniform(self, a: float, b: float) -> float: ...
    def randrange(self, start: int, stop: int | None = None) -> int: ...
    def expovariate(self, lambd: float) -> float: ...


class _QueuedEvent(msgspec.Struct, eq=False):
    """A cancellable callback in the queue."""

    callback: Callable[..., object] | None
    args: tuple[Any, ...]

    def cancel(self) -> None:
        self.callback = None


EPOCH_MS = 1_750_000_000_000
"""Wall clock time at virtual time zero."""


@dataclass(slots=True)
class SimulatedClock:
    """`kraft.process.clock.Clock` in virtual time; `skew_ms` offsets the wall clock."""

    scheduler: Scheduler
    skew_ms: int = 0

    def monotonic(self) -> float:
        return self.scheduler.time()

    def wall_ms(self) -> int:
        return EPOCH_MS + int(self.scheduler.time() * 1000) + self.skew_ms


class EventQueue:
    """A discrete event simulation's clock: `step` jumps to the next event and calls it."""

    def __init__(self, start: float = 1000.0) -> None:
        self._now = start
        self._order = 0
        self._queue: list[tuple[float, int, _QueuedEvent]] = []
        """Ordered by time, then by insertion."""

    def time(self) -> float:
        """The virtual time in seconds."""
        return self._now

    def call_at(self, when: float, callback: Callable[..., object], *args: Any) -> _QueuedEvent:
        """Call back at `when`, or now if `when` has passed. Callbacks of the same time run in queue order."""
        self._order += 1
        event = _QueuedEvent(callback, args)
        heapq.heappush(self._queue, (max(when, self._now), self._order, event))
        return event

    def step(self, until: float) -> bool:
        """Call the next event. If no event is due by `until`, advance to `until` and return False."""
        queue = self._queue
        while queue and queue[0][0] <= until:
            when, _, event = heapq.heappop(queue)
            if event.callback is not None:
                self._now = when
                event.callback(*event.args)
                return True
        self._now = max(self._now, until)
        return False


@dataclass(frozen=True, slots=True)
class Chances:
    """Schedules actions at exponentially distributed times, in virtual seconds."""

    scheduler: Scheduler
    rng: Randomness

    def after(self, mean: float, action: Callable[..., object], *args: object) -> None:
        """Run `action` once, after `mean` seconds on average."""
        self.scheduler.call_at(self._in(mean), action, *args)

    def repeat(self, mean: float | None, until: float, action: Callable[[], None]) -> None:
        """Run `action` every `mean` seconds on average; never if `mean` is None."""
        if mean is None:
            return
        when = self._in(mean)
        if when < until:
            self.scheduler.call_at(when, self._again, mean, until, action)

    def _again(self, mean: float, until: float, action: Callable[[], None]) -> None:
        action()
        self.repeat(mean, until, action)

    def _in(self, mean: float) -> float:
        return self.scheduler.time() + self.rng.expovariate(1.0 / mean)
