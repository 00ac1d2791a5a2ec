"""Runs a delivered task on a worker's thread, and keeps its row up to date."""

from __future__ import annotations

import logging
import threading
import uuid
from collections.abc import Callable
from datetime import timedelta
from typing import Any, TypeVar

from django.db import (
    DataError,
    InterfaceError,
    InternalError,
    OperationalError,
    close_old_connections,
    connections,
)
from django.db.models import Q
from django.utils import timezone

from kraft.django.framework import InvalidTask, TaskContext, signals, task_backends
from kraft.django.models import FAILED, READY, RUNNING, SUCCESSFUL, StoredTask, stored_tasks
from kraft.django.options import BackendOptions
from kraft.django.results import result_of, stored_error, stored_value
from kraft.django.sending import Ticket
from kraft.sdk.flows.failure_policy import doubled
from kraft.sdk.queues.tasks import QueueTask

_log = logging.getLogger(__name__)

T = TypeVar("T")

_FIRST_PAUSE, _LONGEST_PAUSE = 0.1, 5.0
"""Seconds between the tries of a statement while the database is away."""


def may_start(row: StoredTask, ticket: Ticket) -> bool:
    """Whether a delivered record runs its task.

    A running task starts again only by the record that has started it: that record's worker has died, or has
    lost the lock. Any other record is a duplicate.
    """
    return bool(row.status == READY or row.is_lost or (row.status == RUNNING and row.ticket == ticket.ticket))


class TaskRunner:
    """The handler of a worker's queue. An exception of `run` costs the record an attempt."""

    def __init__(self, options: BackendOptions, worker_id: str, check_interval: float) -> None:
        self._alias = options.alias
        self._import_timeout = timedelta(seconds=options.import_timeout)
        self._shortest_pause = timedelta(seconds=min(check_interval, options.import_timeout))
        self._worker_id = worker_id
        self.is_stopping = threading.Event()
        """Ends the waits for the database before a task's start."""

    def run(self, record: QueueTask[Any, Ticket]) -> None:
        """Run the record's task, unless the task has finished. The result is stored before the acceptance."""
        close_old_connections()
        try:
            if (row := self._patiently(lambda: self._start(record), self.is_stopping)) is not None:
                self._call(row)
        finally:
            close_old_connections()

    def _start(self, record: QueueTask[Any, Ticket]) -> StoredTask | None:
        ticket, rows = record.value, stored_tasks().filter(pk=record.value.id, backend=self._alias)
        while (row := rows.first()) is not None:
            if record.is_lost:  # during a wait for the database
                record.release()
                return None
            if not may_start(row, ticket):
                return None
            try:
                result_of(row)
            except (ImportError, InvalidTask) as error:
                if self._postpone(row, error):
                    return None
                continue
            now = timezone.now()
            if _change(
                row,
                _as_read(row),
                status=RUNNING,
                started_at=row.started_at or now,
                last_attempted_at=now,
                finished_at=None,
                worker_ids=[*row.worker_ids, self._worker_id],
                attempts=row.attempts + 1,
                ticket=ticket.ticket,
                send_at=None,
                postponed_at=None,
                is_lost=False,
            ):
                return row  # type: ignore[no-any-return]
        _log.warning("task %s %s is not in the database of backend %r", ticket.task, ticket.id, self._alias)
        record.reject(f"The task is not in the database of backend {self._alias!r}.")
        return None

    def _postpone(self, row: StoredTask, error: Exception) -> bool:
        """Have a task that this worker lacks sent again later. Raises `error` after `import_timeout`.

        A task that waits in this way holds no slot and no lock. Returns False if the row has changed.
        """
        now = timezone.now()
        since = row.postponed_at or now
        if row.is_lost or now - since >= self._import_timeout:
            raise error
        send_at = now + max(self._shortest_pause, (now - since) / 10)
        _log.warning("the worker cannot import task %s, which will be sent again: %r", row, error)
        return _change(
            row, _as_read(row), status=READY, postponed_at=since, send_at=send_at, ticket=uuid.uuid4()
        )

    def _call(self, row: StoredTask) -> None:
        result = result_of(row)
        signals.task_started.send_robust(type(task_backends[self._alias]), task_result=result)
        context = [TaskContext(task_result=result)] if result.task.takes_context else []
        try:
            value = stored_value(result.task.call(*context, *result.args, **result.kwargs))
        except BaseException as error:  # noqa: BLE001 - the task's own failure, also `sys.exit`
            self._fail(row, error)
            return
        try:
            self._finish(row, status=SUCCESSFUL, return_value=value)
        except DataError as error:  # the database refuses the value
            self._fail(row, error)

    def _fail(self, row: StoredTask, error: BaseException) -> None:
        """Runs in an `except` block, where Django's receivers look for the exception."""
        self._finish(row, status=FAILED, errors=[*row.errors, stored_error(error)])

    def _finish(self, row: StoredTask, **outcome: object) -> None:
        """Store the outcome, unless another attempt has stored its outcome first."""
        close_old_connections()  # the task may have left its connection broken, or without autocommit
        unfinished, now = Q(status__in=(READY, RUNNING)) | Q(is_lost=True), timezone.now()
        never = threading.Event()  # the worker's drain timeout ends this wait
        if self._patiently(
            lambda: _change(row, unfinished, finished_at=now, is_lost=False, **outcome), never
        ):
            signals.task_finished.send_robust(type(task_backends[self._alias]), task_result=result_of(row))

    def _patiently(self, statements: Callable[[], T], give_up: threading.Event) -> T:
        """Outlast the database's outage with the lock held, so that the tasks keep their attempts."""
        tries = 0
        while True:
            try:
                return statements()
            # PostgreSQL's refusal to write, as during a failover, is an InternalError.
            except (OperationalError, InterfaceError, InternalError) as error:
                tries += 1
                _log.warning("the worker waits for the database: %s", error)
                connections.close_all()
                if give_up.wait(min(doubled(_FIRST_PAUSE, tries), _LONGEST_PAUSE)):
                    raise


def _as_read(row: StoredTask) -> Any:
    """The condition that the task has neither started nor ended since its row was read."""
    return Q(status=row.status, attempts=row.attempts, is_lost=row.is_lost)


def _change(row: StoredTask, condition: Any, **fields: object) -> bool:
    """Change the stored row if it meets the condition, and then also `row`."""
    if not stored_tasks().filter(condition, pk=row.pk).update(**fields):
        return False
    for name, value in fields.items():
        setattr(row, name, value)
    return True
