"""The table of tasks."""

import uuid
from typing import Any

from django.db import models, router

READY = "READY"
RUNNING = "RUNNING"
SUCCESSFUL = "SUCCESSFUL"
FAILED = "FAILED"
"""The values of Django's `TaskResultStatus`."""


class StoredTask(models.Model):  # type: ignore[misc]
    """One call of `enqueue`, with the fields of its `TaskResult`."""

    id = models.UUIDField(primary_key=True, default=uuid.uuid4)
    backend = models.CharField(max_length=100)
    task_path = models.TextField()
    queue_name = models.CharField(max_length=160)
    priority = models.SmallIntegerField()
    run_after = models.DateTimeField(null=True)
    args = models.JSONField()
    kwargs = models.JSONField()

    status = models.CharField(max_length=10, default=READY)
    enqueued_at = models.DateTimeField()
    started_at = models.DateTimeField(null=True)
    last_attempted_at = models.DateTimeField(null=True)
    finished_at = models.DateTimeField(null=True)
    return_value = models.JSONField(null=True)
    errors = models.JSONField(default=list)
    worker_ids = models.JSONField(default=list)

    send_at = models.DateTimeField(null=True, db_index=True)
    """When a worker sends the task's record in the sender's place. Null once the cluster has a record."""
    ticket = models.UUIDField(null=True)
    """The ticket of the record that has started the task. A task that was sent twice has two tickets.

    A postponement stores a ticket that no record has.
    """
    postponed_at = models.DateTimeField(null=True)
    """When a worker first could not import the task. Null again after the task's start."""
    attempts = models.PositiveIntegerField(default=0)
    """The length of `worker_ids`. An update with this condition fails if the task has started meanwhile."""
    is_lost = models.BooleanField(default=False)
    """Whether the task has failed because its record was gone. A record that returns runs the task."""
    sent_to = models.CharField(max_length=200, null=True)
    """The ids of the cluster and of the topics that have the task's record; see `resending`."""

    class Meta:
        indexes = (
            models.Index(fields=["status", "sent_to"], name="kraft_task_sent_to"),
            models.Index(fields=["status", "run_after"], name="kraft_task_due"),
            models.Index(fields=["finished_at"], name="kraft_task_finished"),
        )

    def __str__(self) -> str:
        return f"{self.task_path} {self.id}"


class ListedTask(StoredTask):
    """The model of the page in Django's admin. A project remains free to register `StoredTask` itself."""

    class Meta:
        proxy = True
        verbose_name = "task"
        default_permissions = ("view", "change", "delete")


def stored_tasks() -> Any:
    """All rows, in the database that takes the writes. A replica may not have a new task yet."""
    return StoredTask.objects.using(router.db_for_write(StoredTask))


def change_row(row: StoredTask, condition: Any, **fields: object) -> bool:
    """Change the stored row if it meets the condition, and then also `row`."""
    if not stored_tasks().filter(condition, pk=row.pk).update(**fields):
        return False
    for name, value in fields.items():
        setattr(row, name, value)
    return True
