"""Finds the error for a task's dead letter. Celery rejects a message without a reason."""

import weakref
from typing import Any

from celery.exceptions import NotRegistered, Reject

from kraft.sdk.queues.error_text import error_text


def watch_failure(request: Any) -> None:
    """Let the request's channel know of a failure before Celery handles the failure."""
    on_failure = type(request).on_failure
    reference = weakref.ref(request)  # a cycle would keep the arguments

    def note_failure(info: Any, *arguments: Any, **keywords: Any) -> Any:
        failed: Any = reference()  # the pool's callback for a success keeps the request alive
        failed.message.channel.note_error(failed.message.delivery_tag, _failure_text(info))
        return on_failure(failed, info, *arguments, **keywords)

    request.on_failure = note_failure


def _failure_text(info: Any) -> str:
    """The text for billiard's `ExceptionInfo`, which has the traceback of another process as text."""
    error = getattr(info.exception, "exc", info.exception)
    if isinstance(error, Reject) and error.reason is not None:
        error = error.reason if isinstance(error.reason, BaseException) else f"Reject: {error.reason}"
    first_line = error_text(error).partition("\n")[0]
    return f"{first_line}\n{info.traceback or ''}"


def refusal_text(error: BaseException) -> str:
    """The text for a message that a worker refuses. Celery notices an unknown task by a plain KeyError."""
    if type(error) is KeyError and error.args != ("task",):
        return f"{NotRegistered.__name__}: the worker has no task {error}"
    return error_text(error)
