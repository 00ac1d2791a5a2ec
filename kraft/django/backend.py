"""The backend of `TASKS`: `"BACKEND": "kraft.django.backend.KraftBackend"`."""

import logging
import sys
import time
import uuid
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from django.apps import apps
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.db import transaction
from django.utils import timezone

from kafkawire.errors import KafkaError
from kraft.django.errors import TaskCancelledError
from kraft.django.framework import (
    BaseTaskBackend,
    InvalidTask,
    TaskResultDoesNotExist,
    signals,
)
from kraft.django.options import BackendOptions, checked_options, queue_problem
from kraft.sdk.errors import UnreachableError
from kraft.sdk.runtime import RENEWING, ClientRuntime
from kraft.sync.loop_thread import LoopSource

_log = logging.getLogger(__name__)

_OUTAGE = 10.0
"""Seconds for which no commit waits for a cluster that has not answered. A commit may have many tasks."""


@dataclass
class _Client:
    given: Mapping[str, Any]
    options: BackendOptions
    loops: LoopSource
    away_until: float = 0.0

    def write(self, writing: Callable[..., Awaitable[None]], row: Any) -> None:
        """Call `send` or `withdraw`; raises KafkaError or TimeoutError."""
        if time.monotonic() < self.away_until:
            raise UnreachableError("The cluster has not answered for an earlier task.")
        loop = self.loops.current()
        try:
            loop.call(writing, loop.runtime, self.options, row)
        except UnreachableError, TimeoutError:
            self.away_until = time.monotonic() + _OUTAGE
            raise


_CLIENTS: dict[str, _Client] = {}
"""Django makes a backend for each thread and request. All backends of an alias share one lazy client."""


def _is_under_test() -> bool:
    """Whether Django's test environment is set up, as by `manage.py test` and by pytest-django.

    The rows are then in a test database, so the cluster's workers would make dead letters of the records.
    """
    state = getattr(sys.modules.get("django.test.utils"), "_TestState", None)
    return hasattr(state, "saved_data")


class KraftBackend(BaseTaskBackend):  # type: ignore[misc]
    """Keeps tasks and results in Django's database, and hands the tasks to workers through the cluster.

    `@task` loads this class, perhaps before the models can load. The methods therefore import the models.
    """

    supports_defer = True
    supports_async_task = True
    supports_get_result = True
    supports_priority = True

    def __init__(self, alias: str, params: Mapping[str, Any]) -> None:
        super().__init__(alias, params)
        self._given_queues = params.get("QUEUES")

    @property
    def checked_options(self) -> BackendOptions:
        """The backend's `OPTIONS`; raises ImproperlyConfigured."""
        return self._client().options

    def _client(self) -> _Client:
        with RENEWING:
            if (client := _CLIENTS.get(self.alias)) is None or client.given != self.options:
                try:
                    options = checked_options(self.alias, self.options)
                    loops = LoopSource(ClientRuntime(options.settings, lazy=True))
                except KafkaError as error:
                    raise ImproperlyConfigured(f"TASKS[{self.alias!r}]['OPTIONS']: {error}") from None
                client = _Client(dict(self.options), options, loops)
                _CLIENTS[self.alias] = client
            return client

    def check(self, **_: object) -> Iterator[Any]:
        """The findings of `manage.py check`. No broker is asked."""
        if not apps.is_installed("kraft.django"):
            yield checks.Error('The backend needs "kraft.django" in INSTALLED_APPS.', id="kraft.E001")
        try:
            self._client()
        except ImproperlyConfigured as error:
            yield checks.Error(str(error), id="kraft.E002")
        if isinstance(self._given_queues, str):  # Django makes a queue of each letter
            yield checks.Error(f"QUEUES is a string. Write {[self._given_queues]}.", id="kraft.E003")
            return
        for problem in filter(None, map(queue_problem, sorted(self.queues))):
            yield checks.Error(problem, id="kraft.E003")

    def validate_task(self, task: Any) -> None:
        """Raise InvalidTask if this backend cannot run the task."""
        super().validate_task(task)
        if problem := queue_problem(task.queue_name):
            raise InvalidTask(problem)

    def enqueue(self, task: Any, args: Sequence[object], kwargs: Mapping[str, object]) -> Any:
        """Store the task in the current transaction, and send its record after the commit."""
        from kraft.django.models import StoredTask, stored_tasks
        from kraft.django.results import result_of, stored_value
        from kraft.django.sending import after_sending

        self.validate_task(task)
        args, kwargs = stored_value([args, kwargs])
        row = StoredTask(
            backend=self.alias,
            task_path=task.module_path,
            queue_name=task.queue_name,
            priority=int(task.priority),
            run_after=task.run_after,
            args=args,
            kwargs=kwargs,
            enqueued_at=timezone.now(),
            send_at=after_sending(self.checked_options),
        )
        try:
            result = result_of(row)
        except ImportError as error:
            raise InvalidTask(f"A worker could not find the task: {error}") from None
        database = stored_tasks().db
        row.save(using=database, force_insert=True)
        transaction.on_commit(lambda: self._send(row, result), using=database, robust=True)
        return result

    def _send(self, row: Any, result: Any) -> None:
        """The task is committed and will run, so an exception would mislead the caller."""
        from kraft.django.sending import end_sending, send

        signals.task_enqueued.send_robust(type(self), task_result=result)
        if _is_under_test():  # only a worker of the test database sends the record
            end_sending([row], timezone.now())
            return
        send_at = None
        try:
            self._client().write(send, row)
        except (KafkaError, TimeoutError) as error:
            _log.warning("task %s is stored but not sent, so a worker will send the task: %r", row, error)
            send_at = timezone.now()
        end_sending([row], send_at)

    def get_result(self, result_id: str) -> Any:
        """The task's current state; raises TaskResultDoesNotExist, also after a renaming of the task."""
        from kraft.django.results import result_of

        row = self._row(result_id)
        try:
            return result_of(row)
        except (ImportError, InvalidTask) as error:
            problem = f"{result_id} is a result of {row.task_path}, which this project cannot load: {error}"
            raise TaskResultDoesNotExist(problem) from error

    def cancel(self, result_id: str) -> bool:
        """Fail a task that is READY, in the current transaction. Returns False for any other task.

        Raises TaskResultDoesNotExist.
        """
        from kraft.django.models import FAILED, READY, stored_tasks
        from kraft.django.results import stored_error
        from kraft.django.sessions import end_sessions

        row = self._row(result_id)
        rows = stored_tasks()
        row.status = FAILED
        row.finished_at = timezone.now()
        stored = rows.filter(pk=row.pk)
        with transaction.atomic(using=rows.db):  # no attempt starts, and nobody sees the failure too early
            if not stored.filter(status=READY).update(
                status=FAILED, finished_at=row.finished_at, send_at=None
            ):
                return False
            # A task that has started is READY again when it is sent again.
            warning = end_sessions(row.id, *stored.values_list("attempts", "worker_ids").get())
            error = TaskCancelledError(f"The task was cancelled before its start.{warning}")
            row.errors = [*row.errors, stored_error(error)]
            stored.update(errors=row.errors, is_lost=False)
        transaction.on_commit(lambda: self._withdraw(row, error), using=rows.db, robust=True)
        return True

    def _withdraw(self, row: Any, error: Exception) -> None:
        """A record that stays is harmless, because no record starts a finished task."""
        from kraft.django.results import announce_failure
        from kraft.django.sending import withdraw

        announce_failure(row, error)
        if row.run_after is not None and not _is_under_test():
            with suppress(KafkaError, TimeoutError):
                self._client().write(withdraw, row)

    def _row(self, result_id: str) -> Any:
        from kraft.django.models import stored_tasks

        row = None
        with suppress(ValueError):
            row = stored_tasks().filter(pk=uuid.UUID(str(result_id)), backend=self.alias).first()
        if row is None:
            raise TaskResultDoesNotExist(result_id)
        return row
