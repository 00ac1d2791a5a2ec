"""The tests' tasks, as a project writes them. Tasks and signals leave lines in the journal."""

from __future__ import annotations

import asyncio
import fcntl
import sys

import django
from django.conf import settings
from django.dispatch import receiver

if django.VERSION >= (6, 0):
    from django.tasks import signals, task
else:
    from django_tasks import signals, task


def write(line: str) -> None:
    with open(f"{settings.FOLDER}/journal", "a") as journal:
        journal.write(f"{line}\n")


@receiver([signals.task_enqueued, signals.task_started, signals.task_finished])
def note_signal(sender: type, task_result, **_: object) -> None:
    write(f"{task_result.id} {task_result.status} {sender.__name__} {sys.exc_info()[1]!r}")


@task
def divide(number: float, *, by: float) -> tuple[float, str]:
    return number / by, "exactly"


@task(takes_context=True)
async def introspect(context) -> list[object]:
    await asyncio.sleep(0)
    return [context.task_result.id, context.task_result.status, context.attempt]


@task
def misbehave(how: str) -> object:
    if how == "exit":
        sys.exit(3)
    return {"object": object(), "nan": float("nan")}[how]


@task
def hold() -> None:
    """Run until the test opens the gate."""
    with open(f"{settings.FOLDER}/gate") as gate:
        fcntl.flock(gate, fcntl.LOCK_SH)


def plain() -> None:
    pass


under_another_name = task(plain)
