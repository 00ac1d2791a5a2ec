"""The flags of `kraft_worker`, and their checks."""

import logging
import math
from argparse import SUPPRESS, ArgumentParser, ArgumentTypeError
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Literal, NamedTuple

from django.core.management import CommandError

from kafkawire.durations import DurationError, duration_seconds
from kraft.django.options import queue_problem
from kraft.django.pruning import MOST_DAYS
from kraft.django.task_process import ProcessLaunch


class WorkerOptions(NamedTuple):
    """The checked flags. Times are seconds."""

    queues: Sequence[str]
    order: Literal["in_turn", "strict"]
    concurrency: int
    drain_timeout: float
    check_interval: float
    until_end: bool
    processes: ProcessLaunch | None
    """None without a time limit."""
    max_tasks: int | None
    prune_days: float | None
    log_level: int


def add_flags(parser: ArgumentParser) -> None:
    """Declare the flags."""
    add = parser.add_argument
    add("--backend", default="default", help="the alias in TASKS")
    add("--queue", action="append", dest="queues", help="a queue, repeatable; by default all of QUEUES")
    add("--strict", action="store_true", help="take from a queue only while the earlier queues are empty")
    add("--concurrency", type=int, default=1, help="tasks at once; 1 by default")
    add("--time-limit", type=_seconds, help="time after which a task is killed; tasks then run in processes")
    add("--drain-timeout", type=_seconds, default=3600, help="time for running tasks after a signal")
    add("--check-interval", type=_seconds, default=15, help="time between checks for unsent and lost tasks")
    add("--until-end", action="store_true", help="exit when the tasks that are due now have finished")
    add("--max-tasks", type=int, help="exit after this many tasks")
    add("--prune-days", type=days, help="delete the results of the queues after this many days")
    add("--reload", action="store_true", help="start again when the code changes; for development")
    add("--load-only", action="store_true", help=SUPPRESS)  # see `reloading`


def _seconds(text: str) -> float:
    """Read a duration like `30s`. A number without a unit is seconds."""
    try:
        return duration_seconds(text)
    except DurationError as error:
        raise ArgumentTypeError(str(error)) from None


def days(text: str) -> float:
    """Read a duration like `14d` or `12h`. A number without a unit is days."""
    with suppress(ValueError):
        return float(text)
    return _seconds(text) / 86_400


def checked_flags(flags: dict[str, Any], of_backend: set[str], script: str | None) -> WorkerOptions:
    """Check the flags against the backend's queues; raises CommandError. `script` is `manage.py`."""
    queues = list(dict.fromkeys(flags["queues"] or sorted(of_backend)))
    if not queues:
        raise CommandError("The backend's QUEUES is empty. Name the queues with --queue.")
    if flags["strict"] and not flags["queues"]:
        raise CommandError("--strict needs an order. Name the queues with --queue, the most urgent first.")
    for queue in queues:
        if of_backend and queue not in of_backend:
            raise CommandError(
                f"The backend's QUEUES lacks {queue!r}. It has {', '.join(sorted(of_backend))}."
            )
        if problem := queue_problem(queue):
            raise CommandError(problem)
    for name in ("concurrency", "drain_timeout", "check_interval", "time_limit", "max_tasks"):
        if flags[name] is not None and not 0 < flags[name] < math.inf:
            raise CommandError(f"--{name.replace('_', '-')} {flags[name]} is wrong. Pass a number above 0.")
    if flags["prune_days"] is not None and not 0 <= flags["prune_days"] <= MOST_DAYS:
        raise CommandError(
            f"--prune-days {flags['prune_days']} is wrong. Pass a number from 0 to {MOST_DAYS}."
        )
    log_level = logging.INFO if flags["verbosity"] else logging.WARNING
    runs_checks = not flags.get("skip_checks", True)
    launch = ProcessLaunch(script, runs_checks, log_level, flags["time_limit"], flags["reload"])
    return WorkerOptions(
        queues=queues,
        order="strict" if flags["strict"] else "in_turn",
        concurrency=flags["concurrency"],
        drain_timeout=flags["drain_timeout"],
        check_interval=flags["check_interval"],
        until_end=flags["until_end"],
        processes=None if flags["time_limit"] is None else launch,
        max_tasks=flags["max_tasks"],
        prune_days=flags["prune_days"],
        log_level=log_level,
    )
