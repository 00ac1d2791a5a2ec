"""Calls a task that is marked as running, sends its signals, and stores its outcome."""

import logging
import sys
import threading
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from typing import Any

from django.db import DataError
from django.db.models import Q
from django.db.transaction import TransactionManagementError
from django.utils import timezone

from kraft.django.database import has_open_atomic, patiently, reset_connections
from kraft.django.framework import TaskContext, signals, task_backends
from kraft.django.models import FAILED, READY, RUNNING, SUCCESSFUL, StoredTask, change_row
from kraft.django.results import result_of, stored_error, stored_value
from kraft.django.sessions import Attempt, marking_sessions
from kraft.sdk.forks import ending_forked_children

_log = logging.getLogger(__name__)

TaskCall = Callable[[StoredTask], None]
"""Runs a task that is marked as running, and stores its outcome."""

_NEVER = threading.Event()
"""Only the worker's drain timeout ends the wait to store an outcome."""


class TaskCaller:
    """Runs tasks on the calling thread, and leaves the database connections as they are."""

    def call(self, row: StoredTask) -> None:
        """Run the task. Its exception becomes its outcome."""
        result = result_of(row)
        self._announce(signals.task_started, result)
        try:
            value = stored_value(self._invoke(result))
        except BaseException as error:  # noqa: BLE001 - the task's own failure, also `sys.exit`
            self.fail(row, error)
            return
        try:
            self._finish(row, status=SUCCESSFUL, return_value=value)
        except DataError as error:  # the database refuses the value
            self.fail(row, error)

    def fail(self, row: StoredTask, error: BaseException) -> None:
        """Store a failure. Call this in an `except` block, where Django's receivers find the exception."""
        self._finish(row, status=FAILED, errors=[*row.errors, stored_error(error)])

    def _invoke(self, result: Any) -> object:
        context = [TaskContext(task_result=result)] if result.task.takes_context else []
        return result.task.call(*context, *result.args, **result.kwargs)

    def _finish(self, row: StoredTask, **outcome: object) -> None:
        """Store the outcome, unless another attempt has stored its outcome first."""
        unfinished = Q(status__in=(READY, RUNNING)) | Q(is_lost=True)
        now = timezone.now()
        if self._store(row, unfinished, finished_at=now, is_lost=False, **outcome):
            self._announce(signals.task_finished, result_of(row))

    def _announce(self, signal: Any, result: Any) -> None:
        signal.send_robust(type(task_backends[result.backend]), task_result=result)

    def _store(self, row: StoredTask, condition: Any, **fields: object) -> bool:
        return change_row(row, condition, **fields)


class WorkerTaskCaller(TaskCaller):
    """A worker's caller of one attempt: ends what the task has left open, and outlasts a database's outage.

    `timed` applies the time limit to the project's code: to the task, and separately to each signal.
    """

    def __init__(
        self, row: StoredTask, timed: Callable[[], AbstractContextManager[None]] = nullcontext
    ) -> None:
        self._attempt = Attempt(row.id, row.attempts)
        self._timed = timed

    def _invoke(self, result: Any) -> object:
        try:
            with marking_sessions(self._attempt), self._timed(), ending_forked_children():
                value = super()._invoke(result)
        except BaseException as error:
            has_open_atomic(error)
            raise
        if has_open_atomic():
            raise TransactionManagementError(
                "The task has returned inside atomic(), so its changes roll back."
            )
        return value

    def _announce(self, signal: Any, result: Any) -> None:
        with marking_sessions(self._attempt), self._timed():
            super()._announce(signal, result)

    def _store(self, row: StoredTask, condition: Any, **fields: object) -> bool:
        """Whoever has taken the task away may have ended a session, and so have caused the outcome."""
        reset_connections()
        attempt = self._attempt
        if not attempt.is_intact:
            if attempt.is_abandoned:
                return False
            condition = Q(status=RUNNING, attempts=attempt.number, is_lost=False)
        is_stored = patiently(lambda: change_row(row, condition, **fields), _NEVER)
        if not is_stored and not attempt.is_intact:
            text = "attempt %d has lost task %s, so its outcome is dropped"
            _log.warning(text, attempt.number, row, exc_info=sys.exception())
        return is_stored


def in_this_thread(_task_path: str) -> AbstractContextManager[TaskCall]:
    """Prepare the call of a task that the worker has imported, without a time limit."""
    return nullcontext(lambda row: WorkerTaskCaller(row).call(row))
