"""Dedicated threads for disk operations.

The event loop's default threads also resolve host names. A hanging disk would occupy them all, and
disconnect the node from its peers.
"""

import asyncio
from collections.abc import Callable, Collection
from concurrent.futures import Executor, ThreadPoolExecutor
from typing import Final
from weakref import WeakKeyDictionary

from kraft.server.stepping.read_threads import ReadThreads
from kraft.server.system.threads import HAS_THREAD_CLOCKS, own_cpu_clock

MAX_THREADS: Final = 512
"""More threads than callers; each caller runs one operation at a time. Threads start on demand."""

_THREADS: Final = ThreadPoolExecutor(MAX_THREADS, thread_name_prefix="disk")
_READERS: Final = ReadThreads(3, "background reads")
"""One thread each for compaction, verification and repair."""


class ThreadJob:
    """Shows whether work in a thread makes progress, whatever the work is.

    A thread uses the processor between any two disk operations, and none while an operation hangs.
    """

    def __init__(self) -> None:
        self._clock: Callable[[], int] | None = None

    def run[T](self, work: Callable[[], T]) -> T:
        """Do the work in the calling thread."""
        self._clock = own_cpu_clock()
        try:
            return work()
        finally:
            self._clock = None

    def progress(self) -> int:
        """A number that changes whenever the thread has run."""
        clock = self._clock
        return 0 if clock is None else clock()


_jobs: WeakKeyDictionary[asyncio.AbstractEventLoop, dict[ThreadJob, None]] = WeakKeyDictionary()


def running_jobs() -> Collection[ThreadJob]:
    """The unfinished work of this event loop. Empty on a system without clocks of threads, such as macOS."""
    return _jobs.get(asyncio.get_running_loop(), ())


def in_disk_thread[T](work: Callable[[], T], *, counts_progress: bool = False) -> asyncio.Future[T]:
    """Run `work` in a disk thread, as one of the `running_jobs` unless the work `counts_progress` itself."""
    if counts_progress:
        return asyncio.get_running_loop().run_in_executor(_THREADS, work)
    return _as_job(_THREADS, work)


def read_in_background[T](work: Callable[[], T]) -> asyncio.Future[T]:
    """As `in_disk_thread`, for work that changes nothing, and that the exit need not wait for."""
    return _as_job(_READERS, work)


def _as_job[T](threads: Executor, work: Callable[[], T]) -> asyncio.Future[T]:
    loop = asyncio.get_running_loop()
    if not HAS_THREAD_CLOCKS:
        return loop.run_in_executor(threads, work)
    job = ThreadJob()
    jobs = _jobs.setdefault(loop, {})
    future = loop.run_in_executor(threads, job.run, work)
    jobs[job] = None
    future.add_done_callback(lambda _: jobs.pop(job))
    return future
