"""Detects a stalling disk, which delays clients while the broker keeps sending heartbeats.

Other nodes cannot detect this, because no session expires (Huang et al., "Gray Failure", HotOS '17). A stall
is a single hanging operation. Many short operations, or computation, are not a stall.
"""

from collections.abc import Callable, Iterable
from math import inf

from kraft.server.broker.part import Part
from kraft.server.stepping.disk_threads import ThreadJob

MAX_GAP = 1.0
"""The most seconds counted between two checks. A longer gap means that the process was paused."""
SLOW_WRITE = 0.1
"""Seconds for which a write on the event loop must have waited, for its disk to count as slow."""
SLOW_BETWEEN_CHECKS = 0.5
"""The same for all waits of the event loop between two checks."""
SLOW_FOR_EACH_SECOND = 200
"""A disk counts as slow for this multiple of a wait.

Meanwhile threads write the small appends, at several times the CPU. Healthy disks and virtual machines pause
now and then, so a short wait must have a short effect. If the disk is still slow, the event loop finds out
with a further wait, and so loses about a two-hundredth of its time.

A thread's wait counts only if it is a stall. Under a heavy producer, a sync of a healthy disk takes a second,
while the appends to the page cache do not wait at all.
"""
SLOW_FOR = 600.0
"""The most seconds for which a disk counts as slow after one wait."""


class DiskWork:
    """A thread's sequence of disk operations. The thread counts them, and the event loop checks the count."""

    __slots__ = ("_done", "directory", "hanging", "seen")

    def __init__(self, directory: str = "") -> None:
        self.directory = directory
        """The log directory, if it is known."""
        self._done = 0
        self.seen = 0
        self.hanging = 0.0
        """Seconds for which the same operation has been under way."""

    def progressed(self) -> None:
        """Count a finished operation. Called in the thread."""
        self._done += 1

    def reached(self, progress: int) -> None:
        """Take the count from a `ThreadJob`."""
        self._done = progress

    def check(self, passed: float) -> float:
        """Return the seconds for which an operation has hung, `passed` seconds after the last check."""
        if self._done != self.seen:
            self.seen = self._done
            self.hanging = 0.0
        else:
            self.hanging += passed
        return self.hanging


class StallDetector(Part):
    """Calls `stalled` once per stall, with its seconds and its log directory, if that is known.

    `threshold` and `cooldown` are seconds. `processor_time` returns the seconds for which the event loop's
    thread has run, or has waited for a core: a busy machine is no slow disk. `jobs` returns the threads' work
    that does not go through `begin`. Until the broker `has_started`, a late check is no sign of a slow disk,
    since a large start takes long steps.
    """

    def __init__(
        self,
        threshold: float,
        cooldown: float,
        stalled: Callable[[float, str], None],
        processor_time: Callable[[], float],
        jobs: Callable[[], Iterable[ThreadJob]] = tuple,
        has_started: Callable[[], bool] = lambda: True,
    ) -> None:
        self._has_started = has_started
        self._jobs = jobs
        self._of_jobs: dict[ThreadJob, DiskWork] = {}
        self._threshold = threshold
        self._cooldown = cooldown
        self._stalled = stalled
        self._processor_time = processor_time
        self._until = float("-inf")
        self._in_flight: dict[DiskWork, None] = {}
        self._checked_at = float("-inf")
        self._computed = processor_time()
        self.slow_until = float("-inf")
        """The monotonic time until which the disk counts as slow. Its waits need not amount to a stall."""

    def measured(self, began: float, ended: float) -> None:
        """Check a write on the event loop from `began` to `ended` (monotonic seconds), less its CPU time."""
        if ended - began > min(SLOW_WRITE, self._threshold):
            # `tick` has not run since `began`, so this CPU time bounds the computation in between.
            waited = ended - began - (self._processor_time() - self._computed)
            if waited > SLOW_WRITE:
                self._count_as_slow(waited, ended)
            if waited > self._threshold:
                self._start_cooldown(waited, ended)

    def begin(self, directory: str = "") -> DiskWork:
        """Start watching a thread's work in a log directory; `end` must follow."""
        work = DiskWork(directory)
        self._in_flight[work] = None
        return work

    def end(self, work: DiskWork) -> None:
        """Stop watching finished work."""
        del self._in_flight[work]

    def tick(self, now: float) -> None:
        """Check for operations that hang."""
        gap = now - self._checked_at
        computed = self._processor_time()
        passed = min(gap, MAX_GAP)
        # The writes of followers and coordinators are not `measured`. A paused process looks the same.
        waited = gap - (computed - self._computed)
        if SLOW_BETWEEN_CHECKS < waited < inf and self._has_started():
            self._count_as_slow(waited, now)
        self._checked_at = now
        self._computed = computed
        self._of_jobs = {job: self._of_jobs.get(job) or DiskWork() for job in self._jobs()}
        for job, work in self._of_jobs.items():
            work.reached(job.progress())
        for work in (*self._in_flight, *self._of_jobs.values()):
            hanging = work.check(passed)
            if hanging > self._threshold:
                self._count_as_slow(hanging, now)
                self._start_cooldown(hanging, now, work.directory)

    def _count_as_slow(self, waited: float, now: float) -> None:
        self.slow_until = max(self.slow_until, now + min(waited * SLOW_FOR_EACH_SECOND, SLOW_FOR))

    def _start_cooldown(self, seconds: float, now: float, directory: str = "") -> None:
        fresh = now >= self._until
        self._until = now + self._cooldown
        if fresh:
            self._stalled(seconds, directory)

    def in_cooldown(self, now: float) -> bool:
        """Whether the broker should leave its leaderships to other brokers for now."""
        return now < self._until
