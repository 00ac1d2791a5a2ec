"""Calls a task that is marked as running, sends its signals, and stores its outcome."""

from __future__ import annotations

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
from kraft.sdk.forks import ending_forked_children

_NEVER = threading.Event()
"""Only the worker's drain timeout ends the wait to store an outcome."""


class TaskCaller:
    """Runs tasks on the calling thread, and leaves the database connections as they are."""

    def call(self, row: StoredTask) -> None:
        """Run the task. Its exception becomes its outcome."""
        result = result_of(row)
        signals.task_started.send_robust(type(task_backends[row.backend]), task_result=result)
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
        unfinished, now = Q(status__in=(READY, RUNNING)) | Q(is_lost=True), timezone.now()
        if self._store(lambda: change_row(row, unfinished, finished_at=now, is_lost=False, **outcome)):
            signals.task_finished.send_robust(type(task_backends[row.backend]), task_result=result_of(row))

    def _store(self, change: Callable[[], bool]) -> bool:
        return change()


class WorkerTaskCaller(TaskCaller):
    """A worker's caller: ends what a task has left open, and outlasts an outage of the database.

    `untimed` surrounds the storing of an outcome, which does not count towards the task's time limit.
    """

    def __init__(self, untimed: Callable[[], AbstractContextManager[None]] = nullcontext) -> None:
        self._untimed = untimed

    def _invoke(self, result: Any) -> object:
        try:
            with ending_forked_children():
                value = super()._invoke(result)
        except BaseException as error:
            has_open_atomic(error)
            raise
        if has_open_atomic():
            raise TransactionManagementError(
                "The task has returned inside atomic(), so its changes roll back."
            )
        return value

    def _store(self, change: Callable[[], bool]) -> bool:
        reset_connections()
        with self._untimed():
            return patiently(change, _NEVER)
