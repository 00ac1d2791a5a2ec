"""Keeps a deleted log's last job away from a new log of the same name.

A job creates and renames files by their paths. The deletion of a log cancels the jobs that have not begun,
but cannot stop a running job. If the topic were created again meanwhile, that job would write into the new
log.
"""

import contextlib
import threading
from collections.abc import Callable, Iterator

from kafkawire.aliases import PartitionName
from logstore.steps import LogSteps, in_thread


class FileJobs:
    """A lock for each log whose job was handed to a thread. The thread holds the lock during the job."""

    def __init__(self) -> None:
        self._locks: dict[PartitionName, threading.Lock] = {}

    @contextlib.contextmanager
    def running(self, name: PartitionName, job: Callable[[], None]) -> Iterator[Callable[[], None]]:
        """Provide `job` with its lock. Leave the block when the thread has ended."""
        lock = threading.Lock()
        self._locks[name] = lock

        def locked_job() -> None:
            with lock:
                job()

        try:
            yield locked_job
        finally:
            if self._locks.get(name) is lock:  # a new log's job may have overtaken a cancelled job
                del self._locks[name]

    def waiting_steps(self, name: PartitionName) -> LogSteps[None]:
        """Wait for the running job of an earlier log of this name, if there is one."""
        lock = self._locks.get(name)
        if lock is not None:

            def wait() -> None:
                with lock:
                    pass

            yield from in_thread(wait)
