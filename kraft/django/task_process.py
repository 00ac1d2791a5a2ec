"""The inside of a process that runs tasks, for `--time-limit`. `processes` is the worker's side.

A task must not be able to tell this process from the worker. So the process loads the project as the worker
did, through `manage.py` and the system checks, and runs each task with the worker's own `WorkerThreads` and
`WorkerTaskCaller`.

A new process imports this module before Django is set up. The functions therefore import the models.
"""

import asyncio
import faulthandler
import gc
import inspect
import logging
import math
import multiprocessing
import runpy
import signal
import sys
import threading
import time
import traceback
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from enum import Enum, auto
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any, NamedTuple, NoReturn, TextIO

import django
from django.conf import settings
from django.core import checks
from django.utils import autoreload

from kraft.django.console_log import log_to_console
from kraft.django.database import reset_connections, separate_forked_children
from kraft.django.sessions import watch_sessions
from kraft.sdk.forks import as_worker
from kraft.sdk.workers import WorkerThreads
from kraft.system import children
from kraft.system.forks import at_fork
from kraft.system.parent_exit import die_with_parent

_log = logging.getLogger(__name__)


class ProcessLaunch(NamedTuple):
    """How the worker was started. `script` is its `manage.py`, if the command line has named the command."""

    script: str | None
    runs_checks: bool
    log_level: int
    time_limit: float
    reloads: bool


class Report(Enum):
    """The messages of a process to the worker. Each comes with one value."""

    LOADED = auto()
    """Answers a task's path, with None or the reason why the task cannot be imported."""
    DEADLINE = auto()
    """The `time.monotonic` at which the time limit ends, or infinity."""
    AWAITING = auto()
    """The stacks of the coroutines, shortly before the time limit."""
    IMPORTED = auto()
    """The files of newly imported modules, for `--reload`. Precedes an answer."""
    DONE = auto()
    """Answers a task's row."""


class _TaskServer:
    def __init__(self, pipe: Connection, launch: ProcessLaunch, stacks: TextIO) -> None:
        self._pipe = pipe
        self._launch = launch
        self._stacks = stacks
        self._sending = threading.Lock()
        self._reported_files: frozenset[Path] = frozenset()

    def serve(self) -> NoReturn:
        """Finish loading the project, run tasks until the worker closes the pipe, and exit."""
        if self._launch.runs_checks:
            checks.run_checks(databases=[])  # imports the URLs; the worker has printed the findings
        log_to_console(self._launch.log_level)
        separate_forked_children()
        watch_sessions()
        with self._pipe, as_worker(), suppress(EOFError):
            asyncio.run(self._answer_requests())
        sys.exit()

    async def _answer_requests(self) -> None:
        threads = WorkerThreads()
        while True:
            request = self._pipe.recv()  # blocks the event loop, which has nothing else to do
            if isinstance(request, str):
                kind = Report.LOADED
                answer = await threads.run(_import_problem, request)
            else:
                kind = Report.DONE
                answer = await threads.run(self._call, request)
            if self._launch.reloads:
                files = autoreload.iter_all_python_module_files()
                self._report(Report.IMPORTED, files - self._reported_files)
                self._reported_files = files
            self._report(kind, answer)

    def _report(self, kind: Report, value: object) -> None:
        if not self._pipe.closed:  # as in a task's forked child
            with self._sending:
                self._pipe.send((kind, value))

    def _call(self, row: Any) -> None:
        from kraft.django.calling import WorkerTaskCaller
        from kraft.django.results import task_at

        limit = self._launch.time_limit
        last_look = threading.Timer(
            max(limit / 2, limit - 1), lambda: self._report(Report.AWAITING, _coroutine_stacks())
        )
        reset_connections()
        if inspect.iscoroutinefunction(task_at(row.task_path).func):
            last_look.start()
        try:
            WorkerTaskCaller(row, self._timed).call(row)
        finally:
            last_look.cancel()
        reset_connections()

    @contextmanager
    def _timed(self) -> Iterator[None]:
        """At the limit, write all threads' stacks and exit. That works even while the task holds the GIL."""
        self._report(Report.DEADLINE, time.monotonic() + self._launch.time_limit)
        faulthandler.dump_traceback_later(self._launch.time_limit, file=self._stacks, exit=True)
        try:
            yield
        finally:
            faulthandler.cancel_dump_traceback_later()
            self._report(Report.DEADLINE, math.inf)


def _import_problem(task_path: str) -> str | None:
    from kraft.django.results import task_at

    try:
        task_at(task_path)
    except ImportError as error:
        return str(error)
    return None


def _coroutine_stacks() -> str:
    """Describe the coroutines that the task's event loop has suspended. They are on no thread's stack."""
    lines = []
    for task in (task for task in gc.get_objects() if type(task) is asyncio.Task):
        frames = []
        awaited: object = task.get_coro()
        while (frame := getattr(awaited, "cr_frame", None)) is not None:
            frames.append((frame, frame.f_lineno))
            awaited = getattr(awaited, "cr_await", None)
        if frames and frames[0][0].f_globals is not globals():
            lines += [
                "Coroutine (most recent call last):\n",
                *traceback.StackSummary.extract(frames).format(),
            ]
    return "".join(lines)


_WAITING: list[_TaskServer] = []
"""The server of this process, until the project has loaded."""


def serve_if_task_process() -> None:
    """In a task's process, take over from the command `kraft_worker`, and never return."""
    if _WAITING:
        _WAITING.pop().serve()


def main(pipe: Connection, worker_pid: int, launch: ProcessLaunch, start_method: str, stacks: str) -> None:
    """The life of a process. `stacks` is the path of the file for the stacks of a task that times out."""
    children.lead_group()
    die_with_parent(worker_pid)
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: None)  # systemd signals all processes, but only the worker decides
    children.keep_from_children(pipe.fileno())
    at_fork(after_in_child=pipe.close)
    multiprocessing.set_start_method(start_method, force=True)
    with open(stacks, "w", encoding="ascii") as file:
        _WAITING.append(_TaskServer(pipe, launch, file))
        # `multiprocessing` has imported the script. A project in a single file is set up by that already.
        if launch.script is not None and not settings.configured:
            _run_script(launch.script)
        django.setup()
        serve_if_task_process()


def _run_script(script: str) -> None:
    """Run `manage.py` with the worker's arguments. Returns if the script does not reach the command."""
    try:
        runpy.run_path(script, run_name="__main__")
    except Exception, SystemExit:  # the script may do what only one process can, such as binding a port
        if not _WAITING:
            raise
        _log.warning(
            "%s has failed in a task's process, which continues without the rest of it", script, exc_info=True
        )
