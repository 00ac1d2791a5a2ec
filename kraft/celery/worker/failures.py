"""Marks a task that has become a dead letter as failed, so that nobody waits for its result."""

from typing import Any

from celery import signals, states
from celery.app.task import Context
from celery.backends.base import DisabledBackend
from celery.backends.rpc import RPCBackend
from celery.exceptions import InvalidTaskError
from celery.worker.strategy import hybrid_to_proto2
from kombu.exceptions import KombuError
from kombu.serialization import prepare_accept_content

from kraft.celery import DeadLetterError


def mark_as_failed(consumer: Any, message: Any, reason: str, *, may_be_marked: bool = False) -> None:
    """Store the failure, fail the task's chain and chord, call its errbacks, and send `task-failed`.

    With `may_be_marked`, nothing happens unless the result backend shows that the task is unfinished.
    """
    app = consumer.app
    if (request := _request_of(consumer, message)) is None:
        return
    task = app.tasks.get(request.task)
    backend = app.backend if task is None else task.backend
    if (ignores := vars(request).get("ignore_result")) is None:
        ignores = task is not None and task.ignore_result
    stores = not ignores or (task is not None and task.store_errors_even_if_ignored)
    if stores and not isinstance(backend, RPCBackend | DisabledBackend):
        if backend.get_state(request.id) in states.READY_STATES:
            return
    elif may_be_marked:
        return
    try:
        raise DeadLetterError(f"Task {request.task}[{request.id}] is a dead letter: {reason}.")  # noqa: TRY301
    except DeadLetterError as error:  # a chord's error handling raises the current exception again
        backend.mark_as_failure(request.id, error, request=request, store_result=stores)
        if consumer.event_dispatcher is not None:
            consumer.event_dispatcher.send(
                "task-failed", uuid=request.id, exception=repr(error), traceback=None
            )
        if task is not None:
            details = {"args": request.args, "kwargs": request.kwargs, "traceback": None, "einfo": None}
            signals.task_failure.send(sender=task, task_id=request.id, exception=error, **details)


def _request_of(consumer: Any, message: Any) -> Any:
    """A message's request, as far as the message can be decoded. None if the message is no task."""
    fields = dict(message.headers)
    message.accept = prepare_accept_content(consumer.app.conf.accept_content)
    try:
        payload = message.decode()
        if isinstance(payload, dict):  # protocol 1
            group = payload.get("taskset")
            payload, fields, *_ = hybrid_to_proto2(message, payload)
            fields["group"] = fields["group"] or group
        args, kwargs, embedded = payload
        fields.update(embedded or {}, args=args, kwargs=kwargs)
    except KombuError, InvalidTaskError, TypeError, ValueError:
        pass
    if not isinstance(fields.get("id"), str) or not isinstance(fields.get("task"), str):
        return None
    fields.update({key: message.properties.get(key) for key in ("reply_to", "correlation_id")})
    return Context(fields, hostname=consumer.hostname, delivery_info=message.delivery_info)
