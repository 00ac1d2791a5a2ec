"""The names of `django.tasks`, or of its backport `django_tasks` in a project that uses the backport."""

import django
from django.conf import settings

if django.VERSION < (6, 0) or "django_tasks" in settings.INSTALLED_APPS:
    from django_tasks import checks as _checks  # noqa: F401 - else only the backport's app registers them
    from django_tasks import signals, task_backends
    from django_tasks.backends.base import BaseTaskBackend
    from django_tasks.base import Task, TaskContext, TaskError, TaskResult, TaskResultStatus
    from django_tasks.exceptions import InvalidTaskError as InvalidTask
    from django_tasks.exceptions import TaskResultDoesNotExist
    from django_tasks.utils import normalize_json
else:
    from django.tasks import signals, task_backends
    from django.tasks.backends.base import BaseTaskBackend
    from django.tasks.base import Task, TaskContext, TaskError, TaskResult, TaskResultStatus
    from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist
    from django.utils.json import normalize_json

__all__ = ["BaseTaskBackend", "InvalidTask", "Task", "TaskContext", "TaskError", "TaskResult"]
__all__ += ["TaskResultDoesNotExist", "TaskResultStatus", "normalize_json", "signals", "task_backends"]
