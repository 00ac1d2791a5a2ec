"""Pauses a thread's job between its file operations, so that an event loop runs in the middle of the job.

A job is a plain function, which only a real thread can interrupt. So a pausable job gets a real thread. That
thread and the simulation hand control to each other, and never run at the same time. A history therefore
stays the same in every process.
"""

import asyncio
import random
import threading
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from logstore.disk.memory import MemoryStorage

PAUSABLE_SHARE: Final = 0.3
"""The share of the jobs that get a thread."""
_OPERATIONS: Final = ("open", "write", "truncate", "sync", "rename", "remove")
_USUAL_PAUSE: Final = 0.003
_LONG_PAUSE: Final = 0.1
_LONG_SHARE: Final = 0.03


class PowerLossError(Exception):
    """The machine lost power. Only the simulation catches this error."""


class JobPauses:
    """Chooses the pauses of one history, and knows the jobs that are paused."""

    def __init__(self, rng: random.Random) -> None:
        self.rng = rng
        self.paused: dict[PausableJob, None] = {}

    def draw_seconds(self) -> float:
        """The length of a pause. A long pause outlasts a follower's brief wait for its log."""
        return self.rng.uniform(0.0, _LONG_PAUSE if self.rng.random() < _LONG_SHARE else _USUAL_PAUSE)

    def end_all(self) -> None:
        """End the threads of the jobs that are still paused."""
        for job in tuple(self.paused):
            job.kill()


class PausableJob(threading.Thread):
    """Runs `work`, and may pause before each operation on a file within a log's directory."""

    def __init__(self, work: Callable[[], None], storage: MemoryStorage, pauses: JobPauses) -> None:
        super().__init__(name="simulated disk", daemon=True)
        self._work = work
        self._pauses = pauses
        self._loop = asyncio._get_running_loop()
        self._job_may_run = threading.Semaphore(0)
        self._simulation_may_run = threading.Semaphore(0)
        self._is_killed = False
        self._is_within_operation = False
        self._error: BaseException | None = None
        if _OPERATIONS[0] not in vars(storage):
            for name in _OPERATIONS:
                setattr(storage, name, partial(_operate, getattr(storage, name)))
        self.start()

    @property
    def is_paused(self) -> bool:
        return self in self._pauses.paused

    def go_on(self) -> None:
        """Run the job up to its next pause or its end. Raises the job's exception."""
        self._pauses.paused.pop(self, None)
        self._job_may_run.release()
        self._simulation_may_run.acquire()
        if not self.is_paused:
            self.join()
        if self._error is not None and not self._is_killed:
            raise self._error

    def kill(self) -> None:
        """End a paused job as the death of its process would: no further operation takes place."""
        self._is_killed = True
        self.go_on()

    # The job's own thread runs the other methods.

    def run(self) -> None:
        self._job_may_run.acquire()
        asyncio._set_running_loop(self._loop)
        try:
            self._work()
        except BaseException as error:  # noqa: BLE001 - `go_on` raises it
            self._error = error
        self._simulation_may_run.release()

    def operate(self, operation: Callable[[], Any], path: str) -> Any:
        """Do a file operation, perhaps after a pause. One operation may consist of others."""
        if self._is_within_operation:
            return operation()
        # Jobs on the files of a whole log directory hold locks, which a stopping event loop may need.
        is_file_of_log = path.strip("/").count("/") >= 2
        if is_file_of_log and not self._is_killed and self._pauses.rng.random() < 0.5:
            self._pauses.paused[self] = None
            self._simulation_may_run.release()
            self._job_may_run.acquire()
        if self._is_killed:
            raise PowerLossError
        self._is_within_operation = True
        try:
            return operation()
        finally:
            self._is_within_operation = False


def _operate(operation: Callable[..., Any], path: str, *args: Any, **options: Any) -> Any:
    thread = threading.current_thread()
    if isinstance(thread, PausableJob):
        return thread.operate(partial(operation, path, *args, **options), path)
    return operation(path, *args, **options)
