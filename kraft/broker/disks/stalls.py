"""Detects a stalling disk, which delays clients while the broker keeps sending heartbeats.

Other nodes cannot detect this, because no session expires (Huang et al., "Gray Failure", HotOS '17). A stall
is a single hanging operation. Many short operations, or computation, are not a stall.
"""

from __future__ import annotations

from collections.abc import Callable

LONGEST_GAP = 1.0
"""The most seconds counted between two checks. A longer gap means that the process was paused."""


class DiskWork:
    """Disk operations that a thread does one after the other. The thread counts them, the event loop watches
    the count."""

    __slots__ = ("_done", "hanging", "seen")

    def __init__(self) -> None:
        self._done = 0
        self.seen = 0
        self.hanging = 0.0
        """Seconds for which the same operation has been under way."""

    def progressed(self) -> None:
        """An operation is done. Called in the thread."""
        self._done += 1

    def look(self, passed: float) -> float:
        """Return the seconds for which an operation has hung, `passed` seconds after the last check."""
        if self._done != self.seen:
            self.seen = self._done
            self.hanging = 0.0
        else:
            self.hanging += passed
        return self.hanging


class StallDetector:
    """Calls `stalled` once per stall.

    `bound` and `rest` are seconds. `processor_time` returns the CPU seconds of the event loop's thread.
    """

    def __init__(
        self,
        bound: float,
        rest: float,
        stalled: Callable[[float], None],
        processor_time: Callable[[], float],
    ) -> None:
        self._bound = bound
        self._rest = rest
        self._stalled = stalled
        self._processor_time = processor_time
        self._until = float("-inf")
        self._under_way: dict[DiskWork, None] = {}
        self._looked_at = float("-inf")
        self._computed = processor_time()

    def measured(self, began: float, ended: float) -> None:
        """The event loop wrote from `began` to `ended` (monotonic seconds), and may have computed as well."""
        if ended - began > self._bound:
            # `look` has not run since `began`, so this CPU time bounds the computation in between.
            waited = ended - began - (self._processor_time() - self._computed)
            if waited > self._bound:
                self._rest_after(waited, ended)

    def begin(self) -> DiskWork:
        """Start watching a thread's disk work; `end` must follow."""
        work = DiskWork()
        self._under_way[work] = None
        return work

    def end(self, work: DiskWork) -> None:
        """Stop watching finished work."""
        del self._under_way[work]

    def look(self, now: float) -> None:
        """Look for operations that hang. To be called several times a second."""
        passed = min(now - self._looked_at, LONGEST_GAP)
        self._looked_at = now
        self._computed = self._processor_time()
        for work in self._under_way:
            hanging = work.look(passed)
            if hanging > self._bound:
                self._rest_after(hanging, now)

    def _rest_after(self, seconds: float, now: float) -> None:
        fresh = now >= self._until
        self._until = now + self._rest
        if fresh:
            self._stalled(seconds)

    def resting(self, now: float) -> bool:
        """Whether the broker should leave its leaderships to others for now."""
        return now < self._until
