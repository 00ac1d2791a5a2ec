"""`manage.py kraft_worker`."""

from __future__ import annotations

import asyncio
import logging
import math
from argparse import ArgumentParser
from typing import Any

from django.core.management import BaseCommand, CommandError
from django.db import DatabaseError, connections

from kafkawire.errors import KafkaError
from kraft.django.backend import KraftBackend
from kraft.django.framework import task_backends
from kraft.django.models import stored_tasks
from kraft.django.options import queue_problem
from kraft.django.worker import Worker, WorkerOptions


class Command(BaseCommand):  # type: ignore[misc]
    """Checks the flags and the database, and runs a `Worker`."""

    help = "Runs tasks until SIGTERM or Ctrl-C. A second signal gives the running tasks back."

    def add_arguments(self, parser: ArgumentParser) -> None:
        add = parser.add_argument
        add("--backend", default="default", help="the alias in TASKS")
        add("--queue", action="append", dest="queues", help="a queue, repeatable; by default all of QUEUES")
        add("--strict", action="store_true", help="take from a queue only while the earlier queues are empty")
        add("--concurrency", type=int, default=1, help="tasks at once, each on a thread; 1 by default")
        add("--drain-timeout", type=float, default=3600, help="seconds for running tasks after a signal")
        add(
            "--check-interval", type=float, default=15, help="seconds between looks for unsent and lost tasks"
        )
        add("--until-end", action="store_true", help="exit when the tasks that are due now have finished")

    def handle(self, *_: object, **flags: Any) -> None:
        alias = flags["backend"]
        if alias not in task_backends.settings or not isinstance(
            backend := task_backends[alias], KraftBackend
        ):
            raise CommandError(f"TASKS has no KraftBackend with the alias {alias!r}. Pass --backend.")
        worker = Worker(backend.checked_options, _checked(flags, backend.queues))
        try:
            stored_tasks().exists()
        except DatabaseError as error:
            raise CommandError(f"Cannot read the table of tasks: {error}. Has `migrate` run?") from None
        connections.close_all()
        # Does nothing if the project's LOGGING has a handler for the root logger.
        level = logging.INFO if flags["verbosity"] else logging.WARNING
        logging.basicConfig(level=level, format="%(asctime)s %(levelname)s %(name)s: %(message)s")
        try:
            asyncio.run(worker.run())
        except KafkaError as error:
            raise CommandError(str(error)) from error
        except asyncio.CancelledError:
            raise CommandError("The worker has given its running tasks back.") from None


def _checked(flags: dict[str, Any], of_backend: set[str]) -> WorkerOptions:
    queues = list(dict.fromkeys(flags["queues"] or sorted(of_backend)))
    if not queues:
        raise CommandError("The backend's QUEUES is empty. Name the queues with --queue.")
    if flags["strict"] and not flags["queues"]:
        raise CommandError("--strict needs an order. Name the queues with --queue, the most urgent first.")
    for each in queues:
        if of_backend and each not in of_backend:
            raise CommandError(
                f"The backend's QUEUES lacks {each!r}. It has {', '.join(sorted(of_backend))}."
            )
        if problem := queue_problem(each):
            raise CommandError(problem)
    for name in ("concurrency", "drain_timeout", "check_interval"):
        if not 0 < flags[name] < math.inf:
            raise CommandError(f"--{name.replace('_', '-')} {flags[name]} is wrong. Pass a number above 0.")
    return WorkerOptions(
        queues,
        "strict" if flags["strict"] else "in_turn",
        flags["concurrency"],
        flags["drain_timeout"],
        flags["check_interval"],
        flags["until_end"],
    )
