"""Runs tasks in processes of their own, for `--time-limit`. Only a process can be ended in any state.

Each slot of the worker has one process, which runs one task after the other. The process is a new
interpreter, so it has none of the worker's connections, threads or signal handlers. It leads a process
group, so the children of a task end with the task.

A new process imports this module before Django is set up. The functions therefore import the models.
"""

from __future__ import annotations

import multiprocessing
import os
import signal
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from multiprocessing.connection import Connection
from typing import TYPE_CHECKING

import django

from kraft.django.console_log import log_to_console
from kraft.django.database import reset_connections, separate_forked_children
from kraft.django.errors import TaskProcessError, TaskTimeoutError
from kraft.sdk.forks import as_worker
from kraft.system import children
from kraft.system.forks import at_fork
from kraft.system.parent_exit import die_with_parent

if TYPE_CHECKING:
    from kraft.django.models import StoredTask

_TIMED, _UNTIMED, _DONE = b"timed", b"untimed", b"done"
"""The messages of a process: the time limit begins, the time limit is suspended, and the process is free."""
_EXIT_WAIT = 5.0
"""Seconds in which a free process may run its exit handlers."""
_LONGEST_POLL = 2_000_000.0
"""Seconds. The system call takes milliseconds in 31 bits."""


class _TaskProcess:
    """The worker's handle of one process."""

    def __init__(self, log_level: int) -> None:
        self._pipe, far_end = multiprocessing.Pipe()
        start_method = multiprocessing.get_start_method()
        self._process = multiprocessing.get_context("spawn").Process(
            target=_main, args=(far_end, os.getpid(), log_level, start_method), name="kraft-task"
        )
        self._process.start()
        far_end.close()

    @property
    def is_alive(self) -> bool:
        return self._process.is_alive()

    def call(self, row: StoredTask, time_limit: float) -> None:
        """Raises TaskTimeoutError or TaskProcessError, after the end of the process."""
        timeout = None  # a new process may need any time to load the project
        try:
            self._pipe.send(row)
            while self._pipe.poll(timeout):
                message = self._pipe.recv_bytes()
                if message == _DONE:
                    return
                timeout = min(time_limit, _LONGEST_POLL) if message == _TIMED else None
        except (EOFError, OSError):
            self._process.join(_EXIT_WAIT)
            self.kill()
            raise TaskProcessError(
                f"The task's process has ended with status {self._process.exitcode}."
            ) from None
        self.kill()
        raise TaskTimeoutError(f"The task has exceeded the time limit of {time_limit:g} s, and was killed.")

    def kill(self) -> None:
        """End the process with its children."""
        assert self._process.pid is not None
        children.kill_group(self._process.pid)
        self._process.kill()
        self._process.join()

    def dismiss(self) -> None:
        """Let a free process exit."""
        self._pipe.close()

    def await_exit(self) -> None:
        self._process.join(_EXIT_WAIT)
        if self.is_alive:
            self.kill()


class TaskProcesses:
    """The processes of one worker. Each of the worker's threads may use `call`."""

    def __init__(self, time_limit: float, log_level: int) -> None:
        self._time_limit = time_limit
        self._log_level = log_level
        self._lock = threading.Lock()
        self._free: list[_TaskProcess] = []
        self._busy: set[_TaskProcess] = set()
        self._starter = ThreadPoolExecutor(1, "kraft-starter")
        """Linux kills a process when the thread that has started the process ends."""

    def call(self, row: StoredTask) -> None:
        """Run a task that is marked as running. Raises TaskProcessError if the task's process dies."""
        from kraft.django.calling import WorkerTaskCaller

        reset_connections()
        process = self._take()
        try:
            process.call(row, self._time_limit)
        except TaskTimeoutError as error:
            WorkerTaskCaller().fail(row, error)
        finally:
            with self._lock:
                self._busy.discard(process)
                self._free.append(process)

    def _take(self) -> _TaskProcess:
        with self._lock:
            self._free = [process for process in self._free if process.is_alive]
            if not self._free:
                self._free.append(self._starter.submit(_TaskProcess, self._log_level).result())
            process = self._free.pop()
            self._busy.add(process)
            return process

    def close(self) -> None:
        """End all processes, also those whose tasks still run."""
        with self._lock:
            for process in self._busy:
                process.kill()
            for process in self._free:
                process.dismiss()
            for process in self._free:
                process.await_exit()
            self._starter.shutdown()


def _main(pipe: Connection, worker_pid: int, log_level: int, start_method: str) -> None:
    """The life of a process. Tasks run on a second thread, where no task can install a signal handler."""
    children.lead_group()
    die_with_parent(worker_pid)
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: None)  # systemd signals all processes, but only the worker decides
    children.keep_from_children(pipe.fileno())
    at_fork(after_in_child=pipe.close)
    multiprocessing.set_start_method(start_method, force=True)
    django.setup()
    log_to_console(log_level)
    separate_forked_children()
    with as_worker():
        thread = threading.Thread(target=_serve, args=(pipe,), name="kraft-worker")
        thread.start()
        thread.join()


def _serve(pipe: Connection) -> None:
    from kraft.django.calling import WorkerTaskCaller

    @contextmanager
    def untimed() -> Iterator[None]:
        pipe.send_bytes(_UNTIMED)
        try:
            yield
        finally:
            pipe.send_bytes(_TIMED)

    caller = WorkerTaskCaller(untimed)
    with pipe, suppress(EOFError):
        while True:
            row = pipe.recv()
            pipe.send_bytes(_TIMED)
            reset_connections()
            caller.call(row)
            reset_connections()
            pipe.send_bytes(_DONE)
