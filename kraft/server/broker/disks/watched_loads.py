"""Shows the stall detector all readers' loads, so that a disk whose reads hang loses its leaderships."""

from collections.abc import Callable
from functools import partial

from kraft.server.broker.disks.stalls import DiskWork, StallDetector
from kraft.server.stepping.loading import log_directory_of
from logstore.segments.loads import DiskLoad


class WatchedLoads:
    """The loads of a log directory count as one sequence of operations: a long queue is no stall."""

    def __init__(self, stalls: StallDetector) -> None:
        self._stalls = stalls
        self._running: dict[str, tuple[DiskWork, int]] = {}

    def begin(self, load: DiskLoad) -> Callable[[], None]:
        """See `LoadObserver`."""
        directory = log_directory_of(load)
        work, count = self._running.get(directory) or (self._stalls.begin(directory), 0)
        self._running[directory] = work, count + 1
        return partial(self._end, directory)

    def _end(self, directory: str) -> None:
        work, count = self._running.pop(directory)
        work.progressed()
        if count > 1:
            self._running[directory] = work, count - 1
        else:
            self._stalls.end(work)
