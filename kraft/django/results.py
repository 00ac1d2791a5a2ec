"""Turns rows into Django's `TaskResult`, and values and exceptions into the fields of a row."""

import json
from contextlib import suppress
from traceback import format_exception
from typing import Any

from django.utils.module_loading import import_string

from kraft.django.framework import (
    InvalidTask,
    Task,
    TaskError,
    TaskResult,
    TaskResultStatus,
    normalize_json,
    signals,
    task_backends,
)
from kraft.django.models import StoredTask

_LONGEST_JSON = 10_000_000
"""Bytes. MariaDB ends the connection after a statement of 16 MB, which would look like an outage."""
_LONGEST_TRACEBACK = 100_000
"""Characters that are stored, from the traceback's end."""


def task_at(path: str) -> Any:
    """The `Task` with this dotted path; raises ImportError."""
    try:
        task = import_string(path)
    except ImportError:
        raise
    except (Exception, SystemExit) as error:  # a module may raise anything, such as a SyntaxError
        raise ImportError(f"The module of {path} has raised {error!r}") from error
    if not isinstance(task, Task):
        raise ImportError(f"{path} is not a task. Put @task before the function.")  # noqa: TRY004
    return task


def result_of(row: StoredTask) -> Any:
    """The `TaskResult` of a row; raises ImportError, or InvalidTask if the queue has left the settings."""
    task = task_at(row.task_path).using(
        priority=row.priority, queue_name=row.queue_name, run_after=row.run_after, backend=row.backend
    )
    result = TaskResult(
        task=task,
        id=str(row.id),
        status=TaskResultStatus(row.status),
        enqueued_at=row.enqueued_at,
        started_at=row.started_at,
        last_attempted_at=row.last_attempted_at,
        finished_at=row.finished_at,
        args=row.args,
        kwargs=row.kwargs,
        backend=row.backend,
        errors=[TaskError(**error) for error in row.errors],
        worker_ids=list(row.worker_ids),
    )
    object.__setattr__(result, "_return_value", row.return_value)  # as Django's own backends do
    return result


def announce_failure(row: StoredTask, error: Exception) -> None:
    """Send `task_finished`. Django's receivers look for a failed task's exception in `sys.exc_info()`."""
    with suppress(ImportError, InvalidTask):  # an unknown task has no TaskResult
        result = result_of(row)
        try:
            raise error
        except type(error):
            signals.task_finished.send_robust(type(task_backends[row.backend]), task_result=result)


def stored_value(value: object) -> Any:
    """A value as it returns from the database; raises TypeError or ValueError."""
    text = json.dumps(normalize_json(value), allow_nan=False)
    if len(text) > _LONGEST_JSON:
        raise ValueError(f"A task's arguments or result may have {_LONGEST_JSON} bytes, not {len(text)}.")
    return json.loads(text)


def stored_error(error: BaseException) -> dict[str, str]:
    """The fields of a `TaskError`. PostgreSQL stores neither a zero byte nor a lone surrogate."""
    text = "".join(format_exception(error))[-_LONGEST_TRACEBACK:].replace("\0", "\\0")
    return {
        "exception_class_path": f"{type(error).__module__}.{type(error).__qualname__}",
        "traceback": text.encode(errors="backslashreplace").decode(),
    }
