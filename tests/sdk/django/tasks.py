"""The tests' tasks, as a project writes them. Tasks and signals leave lines in the journal."""

import asyncio
import atexit
import fcntl
import logging
import multiprocessing
import os
import re
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar

import django
from django.conf import settings
from django.db import DatabaseError, connection, connections, transaction
from django.dispatch import Signal, receiver
from django.utils import timezone, translation

from kraft.django.models import StoredTask

if django.VERSION >= (6, 0):
    from django.tasks import signals, task
else:
    from django_tasks import signals, task

paid = Signal()
tenant = ContextVar("tenant", default=None)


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


@task
def fork_children() -> dict[str, int]:
    sleeper = multiprocessing.get_context("fork").Process(target=signal.pause, daemon=True)
    sleeper.start()
    sleeper.terminate()
    sleeper.join()
    connection.ensure_connection()
    if (pid := os.fork()) == 0:
        sys.exit(7 if connection.connection is None else 1)
    return {"terminated": sleeper.exitcode, "exited": os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])}


@task
def leave_a_transaction(how: str, doomed_id: str) -> None:
    """Delete a row in a transaction that is never committed."""

    def steps():
        with transaction.atomic():
            yield StoredTask.objects.filter(pk=doomed_id).delete()

    if how == "raise":
        unfinished = steps()
        raise ValueError(next(unfinished))
    if how == "return":
        transaction.atomic().__enter__()
        StoredTask.objects.filter(pk=doomed_id).delete()
    else:
        connection.cursor().execute("begin")
        connection.cursor().execute(
            "delete from kraft_storedtask where id = %s", [doomed_id.replace("-", "")]
        )


@task
def hang() -> None:
    """Hold the interpreter's lock for ever. A child holds the file "held" for as long as it lives."""
    with open(f"{settings.FOLDER}/held", "w") as held:
        fcntl.flock(held, fcntl.LOCK_EX)
        multiprocessing.get_context("fork").Process(target=signal.pause).start()
    re.fullmatch("(a*)*b", "a" * 100)


@task
def wait_for_ever() -> None:
    threading.Event().wait()


@task
async def await_for_ever() -> None:
    await asyncio.Event().wait()


@task
def wait_for_an_executor() -> None:
    atexit.register(print, "the exit handlers have run", file=sys.stderr)
    has_begun = threading.Event()
    waiting = ThreadPoolExecutor().submit(lambda: has_begun.set() or threading.Event().wait())
    has_begun.wait()
    print("the task waits", file=sys.stderr)
    waiting.result()


@task
async def await_for_ever_aloud() -> None:
    atexit.register(print, "the exit handlers have run", file=sys.stderr)
    print("the task waits", file=sys.stderr)
    await asyncio.Event().wait()


@task
def execute(statement: str, alias: str = "default") -> None:
    for each in statement.split("; "):
        connections[alias].cursor().execute(each)


@task
def execute_on_driver(statement: str, reconnects: bool) -> None:
    if reconnects:
        connection.close()
    connection.ensure_connection()
    connection.connection.cursor().execute(statement)


@task
def try_to_execute(statement: str, alias: str) -> bool:
    try:
        execute.func(statement, alias)
    except DatabaseError:
        return False
    return True


@task
def execute_on_threads(statement: str, alias: str) -> None:
    with ThreadPoolExecutor(2) as threads:
        list(threads.map(execute.func, [statement] * 2, [alias] * 2))


@task
def isolate() -> tuple[str]:
    with transaction.atomic(), connection.cursor() as cursor:
        cursor.execute("set transaction isolation level serializable")
        cursor.execute("show transaction_isolation")
        return cursor.fetchone()


@task
def look_and_change() -> dict[str, object]:
    found = {
        "context": [translation.get_language(), timezone.get_current_timezone_name(), tenant.get()],
        "receivers": len(paid.send(None)),
        "recursion limit": sys.getrecursionlimit(),
        "thread": threading.current_thread().name,
    }
    translation.activate("de")
    timezone.activate("Asia/Tokyo")
    tenant.set("first")
    return found


@task
def crash() -> None:
    os._exit(3)


@task
def complain() -> None:
    logging.getLogger("django.shop").warning("a line of Django's logger")
    logging.getLogger("shop").warning("a line of the project's logger")


def plain() -> None:
    pass


under_another_name = task(plain)
