"""`manage.py kraft_worker`."""

import asyncio
import atexit
import sys
from argparse import ArgumentParser
from typing import Any

from django.core.management import BaseCommand, CommandError

from kafkawire.errors import KafkaError
from kraft.django.backend import KraftBackend
from kraft.django.console_log import log_to_console
from kraft.django.database import separate_forked_children
from kraft.django.flags import add_flags, checked_flags
from kraft.django.framework import task_backends
from kraft.django.reloading import start_again, watch_code
from kraft.django.sessions import watch_sessions
from kraft.django.task_process import serve_if_task_process
from kraft.django.worker import Worker
from kraft.sdk.forks import exit_at_once
from kraft.system import loops


class Command(BaseCommand):  # type: ignore[misc]
    """Checks the flags, and runs a `Worker`."""

    help = "Runs tasks until SIGTERM or Ctrl-C. A second signal returns the running tasks to the queue."

    _script: str | None = None
    _worker: Worker | None = None

    def run_from_argv(self, argv: list[str]) -> None:
        """Note the script that has started the worker. A task's process runs that script up to here."""
        serve_if_task_process()
        main = sys.modules["__main__"]
        if argv == sys.argv and main.__spec__ is None:  # otherwise `python -m`
            self._script = getattr(main, "__file__", None)
        try:
            super().run_from_argv(argv)
        except BaseException as error:
            self._leave_abandoned_tasks(error)
            raise
        self._leave_abandoned_tasks(SystemExit())

    def _leave_abandoned_tasks(self, ending: BaseException) -> None:
        """If a task still runs, exit without waiting for any thread.

        Python's own exit joins the threads of executors, such as the thread on which asgiref runs an async
        task. The task would keep the process alive, and would go on beside its next attempt.
        """
        if self._worker is not None and self._worker.has_abandoned_tasks:
            atexit._run_exitfuncs()  # flushes logs, error reports and producers
            exit_at_once(ending)

    def add_arguments(self, parser: ArgumentParser) -> None:
        add_flags(parser)

    def get_check_kwargs(self, options: dict[str, Any]) -> dict[str, Any]:
        """Leave out the system checks that ask a database, which may be away. Django 6.1 would run them."""
        return {**super().get_check_kwargs(options), "databases": []}

    def handle(self, *_: object, **flags: Any) -> None:
        alias = flags["backend"]
        backend = task_backends[alias] if alias in task_backends.settings else None
        if not isinstance(backend, KraftBackend):
            raise CommandError(f"TASKS has no KraftBackend with the alias {alias!r}. Pass --backend.")
        options = checked_flags(flags, backend.queues, self._script)
        worker = Worker(backend.checked_options, options)
        self._worker = worker
        if flags["load_only"]:
            return
        log_to_console(options.log_level)
        separate_forked_children()
        watch_sessions()
        if flags["reload"]:
            watch_code(worker.stop_for_restart)
        try:
            loops.run(worker.run())
        except KafkaError as error:
            raise CommandError(str(error)) from error
        except asyncio.CancelledError:
            raise CommandError("The worker has returned its running tasks to the queue.") from None
        if worker.wants_restart:
            start_again()
