"""The backend of `TASKS`: `"BACKEND": "kraft.django.backend.KraftBackend"`."""

from __future__ import annotations

import logging
import uuid
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from django.apps import apps
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.db import transaction
from django.utils import timezone

from kafkawire.errors import KafkaError
from kraft.django.framework import (
    BaseTaskBackend,
    InvalidTask,
    TaskResultDoesNotExist,
    signals,
)
from kraft.django.options import BackendOptions, checked_options, queue_problem
from kraft.sdk.runtime import RENEWING, ClientRuntime
from kraft.sync.loop_thread import LoopSource

_log = logging.getLogger(__name__)


class _Client(NamedTuple):
    given: Mapping[str, Any]
    options: BackendOptions
    loops: LoopSource


_CLIENTS: dict[str, _Client] = {}
"""Django makes a backend for each thread and request. All backends of an alias share one lazy client."""


class KraftBackend(BaseTaskBackend):  # type: ignore[misc]
    """Keeps tasks and results in Django's database, and hands the tasks to workers through the cluster.

    `@task` loads this class, perhaps before the models can load. The methods therefore import the models.
    """

    supports_defer = True
    supports_async_task = True
    supports_get_result = True
    supports_priority = True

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
                client = _CLIENTS[self.alias] = _Client(dict(self.options), options, loops)
            return client

    def check(self, **_: object) -> Iterator[Any]:
        """The findings of `manage.py check`. No broker is asked."""
        if not apps.is_installed("kraft.django"):
            yield checks.Error('The backend needs "kraft.django" in INSTALLED_APPS.', id="kraft.E001")
        try:
            self._client()
        except ImproperlyConfigured as error:
            yield checks.Error(str(error), id="kraft.E002")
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
        from kraft.django.models import stored_tasks
        from kraft.django.sending import send

        signals.task_enqueued.send_robust(type(self), task_result=result)
        client, send_at = self._client(), None
        loop = client.loops.current()
        try:
            loop.call(send, loop.runtime, client.options, row)
        except (KafkaError, TimeoutError) as error:
            _log.warning("task %s is stored but not sent, so a worker will send the task: %r", row, error)
            send_at = timezone.now()
        stored_tasks().filter(pk=row.pk, send_at__isnull=False).update(send_at=send_at)

    def get_result(self, result_id: str) -> Any:
        """The task's current state; raises TaskResultDoesNotExist."""
        from kraft.django.models import stored_tasks
        from kraft.django.results import result_of

        row = None
        with suppress(ValueError):
            row = stored_tasks().filter(pk=uuid.UUID(str(result_id)), backend=self.alias).first()
        if row is None:
            raise TaskResultDoesNotExist(result_id)
        return result_of(row)
