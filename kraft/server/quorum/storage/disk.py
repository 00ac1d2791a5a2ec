"""Runs disk writes and syncs sequentially, off the event loop.

Disk work never waits for CPU-bound work.
"""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Protocol

DiskJob = Callable[[], None]
DiskWorkDone = Callable[[Exception | None], None]


class DiskWorker(Protocol):
    """Runs blocking work in submission order."""

    def run(self, work: DiskJob, done: DiskWorkDone) -> None:
        """Run `work` in the background, then `done` on the caller's loop.

        `done` receives None, or the exception from `work`: a StorageError or a bug.
        """

    def compute(self, work: DiskJob, done: DiskWorkDone) -> None:
        """Like `run`, for long CPU-bound work. Disk work continues meanwhile."""

    def close(self) -> None:
        """Wait for running work, and drop queued work."""


class ThreadDiskWorker:
    """One disk thread and one compute thread. Create it on the event loop that should run `done`."""

    def __init__(self, name: str = "quorum-disk") -> None:
        self._loop = asyncio.get_running_loop()
        self._thread = ThreadPoolExecutor(max_workers=1, thread_name_prefix=name)
        self._computing = ThreadPoolExecutor(max_workers=1, thread_name_prefix=f"{name}-computing")

    def run(self, work: DiskJob, done: DiskWorkDone) -> None:
        """See `DiskWorker`."""
        self._thread.submit(self._work, work, done)

    def compute(self, work: DiskJob, done: DiskWorkDone) -> None:
        """See `DiskWorker`."""
        self._computing.submit(self._work, work, done)

    def _work(self, work: DiskJob, done: DiskWorkDone) -> None:
        failure: Exception | None = None
        try:
            work()
        except Exception as error:  # noqa: BLE001 - the root of the thread's work; `done` gets the error
            failure = error
        self._loop.call_soon_threadsafe(done, failure)

    def close(self) -> None:
        """See `DiskWorker`."""
        self._computing.shutdown(wait=True, cancel_futures=True)
        self._thread.shutdown(wait=True, cancel_futures=True)
