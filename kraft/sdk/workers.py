"""Runs an application's blocking functions outside the event loop."""

import asyncio
import contextvars
import inspect
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from queue import SimpleQueue

from kraft.sdk.django_connections import usable_connections
from kraft.sdk.errors import UsageError
from kraft.sdk.forks import as_worker, ending_forked_children
from kraft.sdk.reading.holders import WAITING_THREAD


class JobInterruptedError(RuntimeError):
    """Stands in for an exception that must not enter the event loop."""


def _plain(result: object) -> object:
    """Refuse a coroutine, whose work would count as done without having run."""
    if inspect.iscoroutine(result):
        result.close()
        raise UsageError(f"kraft.sync cannot await {result!r}. Pass a plain function.")
    return result


def _call_as_worker[T](function: Callable[[T], object], argument: T) -> object:
    with as_worker(), ending_forked_children(), usable_connections():
        return function(argument)


class BlockingJob:
    """A function for another thread. The event loop awaits `result`."""

    def __init__(self, function: Callable[[], object]) -> None:
        self._function = function
        self.result: asyncio.Future[object] = asyncio.get_running_loop().create_future()

    def run(self, on_end: Callable[[], None] = lambda: None) -> None:
        """Call the function. Ctrl-C and SystemExit stay on this thread, since they would stop the loop.

        `on_end` runs before the event loop gets the result, and so before the loop can start the next job.
        """
        try:
            try:
                value = _plain(self._function())
            finally:
                on_end()
            self._report(partial(self.result.set_result, value))
        except BaseException as error:
            passes = isinstance(error, Exception) and not isinstance(error, StopIteration)
            failure = error if passes else JobInterruptedError(f"The function raised {error!r}")
            if not passes:
                failure.__cause__ = error
            self._report(partial(self.result.set_exception, failure))
            if not isinstance(error, Exception):
                raise

    def _report(self, settle: Callable[[], object]) -> None:
        with suppress(RuntimeError):  # the loop is closed
            self.result.get_loop().call_soon_threadsafe(lambda: self.result.done() or settle())


class WorkerThreads:
    """A thread for each function that runs at the same time.

    Unlike the threads of an executor, a worker that hangs does not keep the process from exiting.
    """

    def __init__(self) -> None:
        self._jobs: SimpleQueue[BlockingJob | None] = SimpleQueue()
        self._idle = threading.Semaphore(0)
        self._is_stopped = False

    async def run[T](self, function: Callable[[T], object], argument: T) -> object:
        """Call `function` on a worker, in the caller's context.

        A thread cannot be cancelled. A cancellation is raised when the function returns, or after `stop`.
        """
        context = contextvars.copy_context()
        context.run(WAITING_THREAD.set, None)  # the function may run an event loop of its own
        job = BlockingJob(partial(context.run, _call_as_worker, function, argument))
        self._start(job)
        try:
            await asyncio.wait([job.result])
        finally:
            while not job.result.done() and not self._is_stopped:
                with suppress(asyncio.CancelledError):
                    await asyncio.wait([job.result])
            if not job.result.cancel():
                job.result.exception()  # avoids asyncio's warning after a cancellation
        return job.result.result()

    def _start(self, job: BlockingJob) -> None:
        if not self._idle.acquire(blocking=False):
            threading.Thread(target=self._work, name="kraft-worker", daemon=True).start()
        self._jobs.put(job)

    def _work(self) -> None:
        while (job := self._jobs.get()) is not None:
            with suppress(BaseException):  # the job's result has the failure
                job.run(self._idle.release)
        self.stop()

    def stop(self) -> None:
        """End each worker when its function returns."""
        self._is_stopped = True
        self._jobs.put(None)
