"""Decides whether a delivered record runs its task, and marks the task as running."""

import logging
import threading
import uuid
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from datetime import timedelta
from functools import partial
from typing import Any

from django.db.models import Q
from django.utils import timezone

from kraft.django.calling import TaskCall
from kraft.django.database import OUTAGE_ERRORS, patiently, reset_connections
from kraft.django.errors import TaskProcessError
from kraft.django.flags import WorkerOptions
from kraft.django.framework import InvalidTask
from kraft.django.models import READY, RUNNING, StoredTask, change_row, stored_tasks
from kraft.django.options import BackendOptions
from kraft.django.results import result_of
from kraft.django.sending import Ticket
from kraft.django.sessions import end_sessions
from kraft.sdk.queues.handling import TaskNotBegunError
from kraft.sdk.queues.tasks import QueueTask

_log = logging.getLogger(__name__)

_Started = Callable[[], None]
"""The call of a task that has been marked as running."""


def may_start(row: StoredTask, ticket: Ticket) -> bool:
    """Whether a delivered record runs its task.

    A running task starts again only by the record that has started it: that record's worker has died, or has
    lost the lock. Any other record is a duplicate.
    """
    return bool(row.status == READY or row.is_lost or (row.status == RUNNING and row.ticket == ticket.ticket))


class TaskRunner:
    """The handler of a worker's queue. An exception of `run` costs the record an attempt.

    `prepared` takes a task's path, and does whatever may fail or take time before the task's first line. Only
    then is the task marked as running. `destination_of` gives the `sent_to` of a topic.

    After `max_tasks` starts, the runner calls `on_last_task` and starts no further task.
    """

    def __init__(
        self,
        backend: BackendOptions,
        options: WorkerOptions,
        worker_id: str,
        prepared: Callable[[str], AbstractContextManager[TaskCall]],
        destination_of: Callable[[str], str],
        on_last_task: Callable[[], None],
    ) -> None:
        self._alias = backend.alias
        self._import_timeout = timedelta(seconds=backend.import_timeout)
        self._shortest_pause = timedelta(seconds=min(options.check_interval, backend.import_timeout))
        self.worker_id = worker_id
        self._prepared = prepared
        self._destination_of = destination_of
        self._on_last_task = on_last_task
        self._starts_left = options.max_tasks
        self._counting = threading.Lock()
        self.is_stopping = threading.Event()
        """Ends the waits for the database before a task's start."""
        self.busy_threads: set[int] = set()
        """The ids of the threads that are inside `run`."""

    def run(self, record: QueueTask[Any, Ticket]) -> None:
        """Run the record's task, unless the task has finished. The result is stored before the acceptance."""
        reset_connections()
        self.busy_threads.add(threading.get_ident())
        try:
            with ExitStack() as held:
                if (call := self._start_within_limit(record, held)) is not None:
                    call()
                elif record.is_lost:
                    record.release()
        finally:
            self.busy_threads.discard(threading.get_ident())
            reset_connections()

    def _start_within_limit(self, record: QueueTask[Any, Ticket], held: ExitStack) -> _Started | None:
        if self._starts_left is None:
            return self._start_patiently(record, held)
        with self._counting:
            if self._starts_left == 0:
                raise TaskNotBegunError
            started = self._start_patiently(record, held)
            if started is not None:
                self._starts_left -= 1
                if self._starts_left == 0:
                    self._on_last_task()
            return started

    def _start_patiently(self, record: QueueTask[Any, Ticket], held: ExitStack) -> _Started | None:
        try:
            return patiently(lambda: self._start(record, held), self.is_stopping)
        except OUTAGE_ERRORS:  # the worker stops
            raise TaskNotBegunError from None

    def _start(self, record: QueueTask[Any, Ticket], held: ExitStack) -> _Started | None:
        ticket = record.value
        rows = stored_tasks().filter(pk=record.value.id, backend=self._alias)
        while (row := rows.first()) is not None:
            if not may_start(row, ticket):
                return None
            held.close()  # the preparation of an earlier try
            try:
                result_of(row)
                call = held.enter_context(self._prepared(row.task_path))
            except (ImportError, InvalidTask, TaskProcessError) as error:
                if record.is_lost or self._postpone(row, error):
                    return None
                continue
            if record.is_lost:  # during the preparation, or a wait for the database
                return None
            now = timezone.now()
            if change_row(
                row,
                _as_read(row),
                status=RUNNING,
                started_at=row.started_at or now,
                last_attempted_at=now,
                finished_at=None,
                worker_ids=[*row.worker_ids, self.worker_id],
                attempts=row.attempts + 1,
                ticket=ticket.ticket,
                send_at=None,
                sent_to=self._destination_of(record.topic),
                postponed_at=None,
                is_lost=False,
            ):
                return partial(_call_alone, call, row)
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
        return change_row(
            row, _as_read(row), status=READY, postponed_at=since, send_at=send_at, ticket=uuid.uuid4()
        )


def _call_alone(call: TaskCall, row: StoredTask) -> None:
    """End the sessions of the earlier attempts first. The row already tells them that they have lost."""
    if warning := end_sessions(row.id, row.attempts - 1, row.worker_ids[:-1]):
        _log.warning("task %s starts again.%s", row, warning)
    call(row)


def _as_read(row: StoredTask) -> Any:
    """The condition that the task has neither started nor ended since its row was read."""
    return Q(status=row.status, attempts=row.attempts, is_lost=row.is_lost)
