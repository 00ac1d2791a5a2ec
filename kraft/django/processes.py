"""Runs tasks in processes of their own, for `--time-limit`. Only a process can be ended in any state.

Each slot of the worker has one process, which runs one task after the other. The process is a new
interpreter, so it has none of the worker's connections, threads or signal handlers. It leads a process
group, so the children of a task end with that process, also if the worker is killed.
`task_process` is the process's side.
"""

import logging
import math
import multiprocessing
import os
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from typing import Any

from kraft.django import task_process
from kraft.django.calling import TaskCall, WorkerTaskCaller
from kraft.django.database import reset_connections
from kraft.django.errors import TaskProcessError, TaskTimeoutError
from kraft.django.models import StoredTask
from kraft.django.reloading import watch_files
from kraft.django.sessions import end_sessions
from kraft.django.task_process import ProcessLaunch, Report
from kraft.system import children

_log = logging.getLogger(__name__)

_EXIT_WAIT = 5.0
"""Seconds in which a free process may run its exit handlers."""
_STACKS_WAIT = 2.0
"""Seconds after the time limit in which a process should write its stacks and exit by itself."""
_LONGEST_LIMIT = 2_000_000.0
"""Seconds. The system call takes milliseconds in 31 bits."""
_LONGEST_STACKS = 40_000
"""Characters of the threads' stacks in an error, and of the coroutines' stacks."""


def _seconds_until(moment: float) -> float | None:
    return None if moment == math.inf else max(0, moment - time.monotonic())


class _StacksFile:
    """The file to which a process writes its threads' stacks at the time limit."""

    def __init__(self) -> None:
        try:
            self._descriptor, self.path = tempfile.mkstemp(prefix="kraft-task-")
        except OSError as error:  # as in a read-only container
            _log.warning("a timeout will not show where its task hung: %s", error)
            self._descriptor = os.open(os.devnull, os.O_RDONLY)
            self.path = os.devnull

    def read(self) -> str:
        """All stacks but the last, which is that of the main thread."""
        return os.read(self._descriptor, _LONGEST_STACKS).decode(errors="replace").rsplit("\nThread ", 1)[0]

    def unlink(self) -> None:
        """Once the process has opened the file, leave nothing behind if the worker is killed."""
        if self.path != os.devnull:
            with suppress(OSError):  # the name is gone, or Windows keeps the name of an open file
                os.unlink(self.path)

    def close(self) -> None:
        os.close(self._descriptor)
        self.unlink()


class _TaskProcess:
    """The worker's handle of one process."""

    def __init__(self, launch: ProcessLaunch) -> None:
        self._time_limit = launch.time_limit
        self._row: StoredTask | None = None
        """The task that the process runs."""
        self._pipe, far_end = multiprocessing.Pipe()
        self._stacks = _StacksFile()
        arguments = (far_end, os.getpid(), launch, multiprocessing.get_start_method(), self._stacks.path)
        self._process = multiprocessing.get_context("spawn").Process(
            target=task_process.main, args=arguments, name="kraft-task"
        )
        try:
            with far_end:
                self._process.start()
            assert self._process.pid is not None
            self._end_group = children.guard_group(self._process.pid)
        except OSError:
            self._pipe.close()  # a process that has started exits
            self._stacks.close()
            raise

    @property
    def is_alive(self) -> bool:
        return self._process.is_alive()

    def load(self, task_path: str) -> None:
        """Wait until the process has imported the task. Raises ImportError or TaskProcessError."""
        try:
            problem = self._ask(task_path)
        finally:
            self._stacks.unlink()
        if problem is not None:
            raise ImportError(problem)

    def call(self, row: StoredTask) -> None:
        """Run a task that is marked as running. Raises TaskProcessError if the process dies."""
        reset_connections()
        self._row = row
        try:
            self._ask(row)
        except TaskTimeoutError as error:
            WorkerTaskCaller(row).fail(row, error)
        self._row = None

    def _ask(self, request: object) -> Any:
        """Return the answer. Raises TaskTimeoutError or TaskProcessError when the process is gone."""
        deadline = math.inf
        coroutines = ""
        with suppress(EOFError, OSError):
            self._pipe.send(request)
            while self._pipe.poll(_seconds_until(deadline + _STACKS_WAIT)):
                match self._pipe.recv():
                    case Report.DEADLINE, moment:
                        deadline = moment
                    case Report.AWAITING, text:
                        coroutines = text[:_LONGEST_STACKS]
                    case Report.IMPORTED, files:
                        watch_files(files)
                    case _, answer:
                        return answer
        if (threads := self._stacks.read()) or time.monotonic() >= deadline:
            problem = f"The task has exceeded the time limit of {self._time_limit:g} s, and was killed."
            error = TaskTimeoutError(problem + self.end())
            error.add_note(coroutines + threads)
            raise error
        self._process.join(_EXIT_WAIT)
        warning = self.end()
        raise TaskProcessError(f"The task's process has ended with status {self._process.exitcode}.{warning}")

    def end(self) -> str:
        """End the process and its task's database sessions. Returns a warning if a session may remain."""
        self.kill()
        if (row := self._row) is None or not (warning := end_sessions(row.id, row.attempts)):
            return ""
        _log.warning("the worker cannot end the sessions of task %s.%s", row, warning)
        return warning

    def kill(self) -> None:
        """End the process with its children."""
        assert self._process.pid is not None
        children.kill_group(self._process.pid)
        self._process.kill()
        self._end_group()
        self._process.join()

    def dismiss(self) -> None:
        """Let a free process exit."""
        self._pipe.close()

    def await_exit(self) -> None:
        """Wait for the end of a free process, end the children that it has left, and delete its file."""
        self._process.join(_EXIT_WAIT)
        if self.is_alive:
            self.kill()
        self._end_group()
        self._stacks.close()


class TaskProcesses:
    """The processes of one worker. Each of the worker's threads may use `prepared`."""

    def __init__(self, launch: ProcessLaunch) -> None:
        self._launch = launch._replace(time_limit=min(launch.time_limit, _LONGEST_LIMIT))
        self._lock = threading.Lock()
        self._free: list[_TaskProcess] = []
        self._busy: set[_TaskProcess] = set()
        self._starter = ThreadPoolExecutor(1, "kraft-starter")
        """Linux kills a process when the thread that has started the process ends."""

    @contextmanager
    def prepared(self, task_path: str) -> Iterator[TaskCall]:
        """Reserve a process that has imported the task. Raises ImportError or TaskProcessError."""
        process = self._take()
        try:
            process.load(task_path)
            yield process.call
        finally:
            with self._lock:
                self._busy.discard(process)
                self._free.append(process)

    def _take(self) -> _TaskProcess:
        with self._lock:
            while self._free and not self._free[-1].is_alive:
                self._free.pop().await_exit()
            if not self._free:
                try:
                    self._free.append(self._starter.submit(_TaskProcess, self._launch).result())
                except OSError as error:
                    raise TaskProcessError(f"The task's process has not started: {error}") from error
            process = self._free.pop()
            self._busy.add(process)
            return process

    def close(self) -> None:
        """End all processes, also those whose tasks still run, and the database sessions of those tasks."""
        with self._lock:
            for process in self._busy:
                process.kill()
            for process in self._busy:  # Django refuses queries on the thread of an event loop
                self._starter.submit(process.end).result()
            for process in self._free:
                process.dismiss()
            for process in self._free:
                process.await_exit()
            self._starter.shutdown()
