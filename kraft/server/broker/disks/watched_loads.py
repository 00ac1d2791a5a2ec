"""Shows the stall detector the loads of fetches, so that a disk whose reads hang loses its leaderships."""

from __future__ import annotations

from collections.abc import Callable

from kraft.server.broker.disks.stalls import DiskWork, StallDetector
from kraft.server.stepping.loading import log_directory_of, run_joined
from logstore.segments.loads import Load


class WatchedLoads:
    """The loads of a log directory count as one sequence of operations: a long queue is no stall."""

    def __init__(self, stalls: StallDetector) -> None:
        self._stalls = stalls
        self._running: dict[str, tuple[DiskWork, int]] = {}

    def start(self, load: Load, waiter: Callable[[], None]) -> None:
        """See `start_load`."""
        if load.join(waiter):
            directory = log_directory_of(load)
            work, count = self._running.get(directory) or (self._stalls.begin(), 0)
            self._running[directory] = work, count + 1
            run_joined(load).add_done_callback(lambda _: self._end(directory))

    def _end(self, directory: str) -> None:
        work, count = self._running.pop(directory)
        work.progressed()
        if count > 1:
            self._running[directory] = work, count - 1
        else:
            self._stalls.end(work)
