"""Runs a project's tasks inside its tests, without a cluster and without a worker."""

from typing import Any

from django.db import DatabaseError, connections, transaction
from django.db.models import Q
from django.utils import timezone

from kraft.django.calling import TaskCaller
from kraft.django.models import READY, RUNNING, change_row, stored_tasks
from kraft.django.results import result_of

__all__ = ["run_tasks"]

_MOST_GENERATIONS = 100
"""Tasks that enqueue each other without an end would hang the test."""


class _TestTaskCaller(TaskCaller):
    def _invoke(self, result: Any) -> object:
        """Keep a TestCase's transaction usable after a task's database error, by a savepoint."""
        database = stored_tasks().db
        if not connections[database].in_atomic_block:
            return super()._invoke(result)
        savepoint = transaction.savepoint(database)
        try:
            return super()._invoke(result)
        except DatabaseError:
            transaction.set_rollback(False, database)
            transaction.savepoint_rollback(savepoint, database)
            raise


def run_tasks(*, backend: str = "default", scheduled: bool = False) -> list[Any]:
    """Run the backend's due tasks on this thread, and then the due tasks that those have enqueued.

    With `scheduled`, the tasks that wait for their `run_after` at the call run too. Returns the `TaskResult`s
    in the order of their runs. As in a worker, a task's exception makes its result FAILED, and is not raised.
    """
    ready = stored_tasks().filter(backend=backend, status=READY).order_by("-priority", "enqueued_at")
    results: list[Any] = []
    for generation in range(_MOST_GENERATIONS):
        is_due = Q(run_after__isnull=True) | Q(run_after__lte=timezone.now())
        rows = list(ready.all() if scheduled and generation == 0 else ready.filter(is_due))
        if not rows:
            return results
        for row in rows:
            now = timezone.now()
            start = {"started_at": now, "last_attempted_at": now, "worker_ids": ["test"], "attempts": 1}
            if change_row(row, Q(status=READY), status=RUNNING, send_at=None, **start):
                _TestTaskCaller().call(row)
                results.append(result_of(row))
    raise RuntimeError(f"The tasks still enqueue further tasks after {_MOST_GENERATIONS} generations.")
