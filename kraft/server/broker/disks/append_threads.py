"""Decides whether threads write the small appends too, and takes those appends to the threads.

A trip to a thread costs more than a small write. But a write that hangs on the event loop stops the whole
broker. So the event loop writes only for a broker with one log directory that has not been slow of late.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from kraft.process.events import Events
from kraft.server.broker.disks.cluster_memory import ClusterMemory
from kraft.server.broker.disks.stalls import DiskWork, StallDetector
from kraft.server.broker.part import Part
from kraft.server.stepping.disk_threads import in_disk_thread
from replication.partition import LocalReplica
from replication.replicas import Replicas

LOGS_PER_TRIP: Final = 128
"""Logs whose appends share a trip. They are all counted and answered in one pass of the event loop."""
STUCK_AFTER: Final = 0.05
"""Seconds after which a trip is unlikely to end soon."""


def must_use_threads(log_directories: int, setting: str) -> bool:
    """Whether threads write all appends, however fast the disks are. `setting` is `log.append.thread`."""
    return log_directories > 1 or setting == "always"


class AppendThreads(Part):
    """Tells each log whether to queue its small appends. `is_required` is from `must_use_threads`.

    `memory` follows the same rule, and uses `write_before_appends` (see `ChangeRunner`).
    """

    def __init__(
        self,
        replicas: Replicas,
        memory: ClusterMemory,
        write_before_appends: Callable[[str, Callable[[], None]], None],
        stalls: StallDetector,
        *,
        is_required: bool,
    ) -> None:
        self._replicas = replicas
        self._memory = memory
        self._write_before_appends = write_before_appends
        self._stalls = stalls
        self._is_required = is_required
        self._use(is_required)

    def _use(self, are_used: bool) -> None:
        self.are_used = are_used
        self._memory.write_in_thread = self._write_before_appends if are_used else None
        for replica in self._replicas:
            self.replica_added(replica)

    def replica_added(self, replica: LocalReplica) -> None:
        replica.log.queue_small_appends(self.are_used)

    def tick(self, now: float) -> None:
        are_needed = self._is_required or now < self._stalls.slow_until
        if are_needed != self.are_used:
            Events("broker").info("disk.writer_changed", writer="thread" if are_needed else "event loop")
            self._use(are_needed)


class DirectoryWriter:
    """Writes the small appends of one log directory, in one trip to a thread at a time.

    A trip takes all appends that have come in the same pass of the event loop, or during the previous trip.
    """

    def __init__(self, path: str, stalls: StallDetector) -> None:
        self._path = path
        self._stalls = stalls
        self._waiting: deque[tuple[Callable[[], None], asyncio.Future[None]]] = deque()
        self._left_at: float | None = None
        """The loop time at which the current trip was due. None without a trip."""

    @property
    def is_stuck(self) -> bool:
        """Whether a further append would wait behind a trip that has already taken long."""
        return self._left_at is not None and asyncio.get_running_loop().time() > self._left_at + STUCK_AFTER

    def write(self, job: Callable[[], None]) -> asyncio.Future[None]:
        """Run a log's job in the next trip."""
        loop = asyncio.get_running_loop()
        written: asyncio.Future[None] = loop.create_future()
        self._waiting.append((job, written))
        if self._left_at is None:
            self._left_at = loop.time()
            loop.call_soon(self._leave)
        return written

    def _leave(self) -> None:
        taken = [self._waiting.popleft() for _ in range(min(len(self._waiting), LOGS_PER_TRIP))]
        work = self._stalls.begin(self._path)
        trip = in_disk_thread(partial(_run_all, [job for job, _ in taken], work), counts_progress=True)
        trip.add_done_callback(partial(self._returned, [written for _, written in taken], work))

    def _returned(
        self, futures: Sequence[asyncio.Future[None]], work: DiskWork, trip: asyncio.Future[None]
    ) -> None:
        self._stalls.end(work)
        error = trip.exception()  # only a bug: a job keeps the errors of its disk
        for written in futures:
            if written.cancelled():
                continue
            if error is None:
                written.set_result(None)
            else:
                written.set_exception(error)
        self._left_at = None
        if self._waiting:
            loop = asyncio.get_running_loop()
            self._left_at = loop.time()
            loop.call_soon(self._leave)  # after the logs of this trip have added their next jobs


def _run_all(jobs: Sequence[Callable[[], None]], work: DiskWork) -> None:
    for job in jobs:
        job()
        work.progressed()
