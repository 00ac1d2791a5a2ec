"""The page in Django's admin: shows tasks and their errors, cancels tasks, and enqueues them again."""
# mypy: allow-untyped-decorators

import json
from typing import Any

from django.contrib import admin, messages
from django.utils.html import format_html, format_html_join

from kraft.django.backend import KraftBackend
from kraft.django.framework import InvalidTask, task_backends
from kraft.django.models import FAILED, READY, RUNNING, SUCCESSFUL, ListedTask
from kraft.django.results import task_at

_LONGEST_VALUE = 10_000
"""Characters of JSON that the page shows."""
_BLOCK = '<pre style="margin: 0; padding: 0; white-space: pre-wrap; overflow-wrap: anywhere">{}</pre>'


def _as_block(value: object) -> Any:
    text = json.dumps(value, indent=2, ensure_ascii=False)
    if len(text) > _LONGEST_VALUE:
        text = f"{text[:_LONGEST_VALUE]}\n… and {len(text) - _LONGEST_VALUE} more characters"
    return format_html(_BLOCK, text)


class StatusFilter(admin.SimpleListFilter):  # type: ignore[misc]
    """Offers the four statuses without a scan of the table."""

    title = "status"
    parameter_name = "status"

    def lookups(self, *_: object) -> list[tuple[str, str]]:
        return [(status, status) for status in (READY, RUNNING, SUCCESSFUL, FAILED)]

    def queryset(self, _: object, rows: Any) -> Any:
        return rows.filter(status=self.value()) if self.value() else rows


@admin.register(ListedTask)
class TaskAdmin(admin.ModelAdmin):  # type: ignore[misc]
    """Nobody edits a row, because its record would not follow. The actions need the permission to change."""

    list_display = ("task_path", "status", "error", "queue_name", "enqueued_at", "run_after")
    list_filter = (StatusFilter, "queue_name")
    search_fields = ("task_path", "id")
    ordering = ("-enqueued_at",)
    show_full_result_count = False
    actions = ("cancel", "enqueue_again")
    fieldsets = (
        (None, {"fields": ("id", "task_path", "status", "arguments", "keywords", "result", "tracebacks")}),
        ("Queue", {"fields": ("backend", "queue_name", "priority", "attempts", "workers")}),
        ("Times", {"fields": ("enqueued_at", "run_after", "started_at", "last_attempted_at", "finished_at")}),
    )

    def get_queryset(self, request: Any) -> Any:
        """Each of the deferred fields may have 10 MB."""
        return super().get_queryset(request).defer("args", "kwargs", "return_value")

    def has_add_permission(self, _: Any) -> bool:
        return False

    def has_change_permission(self, *_: object, **__: object) -> bool:
        return False

    def has_action_permission(self, request: Any) -> bool:
        return bool(super().has_change_permission(request))

    def error(self, row: ListedTask) -> str | None:
        """The class of the latest error."""
        return row.errors[-1]["exception_class_path"].rpartition(".")[2] if row.errors else None

    def arguments(self, row: ListedTask) -> Any:
        return _as_block(row.args)

    def keywords(self, row: ListedTask) -> Any:
        return _as_block(row.kwargs)

    def result(self, row: ListedTask) -> Any:
        return _as_block(row.return_value) if row.status == SUCCESSFUL else "-"

    @admin.display(description="errors")
    def tracebacks(self, row: ListedTask) -> Any:
        return format_html_join("", _BLOCK, ([error["traceback"]] for error in row.errors)) or "-"

    def workers(self, row: ListedTask) -> str:
        return ", ".join(row.worker_ids) or "-"

    @admin.action(description="Cancel selected tasks that have not started", permissions=["action"])
    def cancel(self, request: Any, rows: Any) -> None:
        selected = rows.count()
        cancelled = 0
        for task_id, alias in rows.filter(status=READY).values_list("id", "backend"):
            backend = task_backends[alias] if alias in task_backends.settings else None
            cancelled += isinstance(backend, KraftBackend) and backend.cancel(str(task_id))
        self._report(request, cancelled, selected, "cancelled", "Only a READY task can be cancelled.")

    @admin.action(description="Enqueue selected finished tasks again", permissions=["action"])
    def enqueue_again(self, request: Any, rows: Any) -> None:
        """Each call makes a new task, so the old result stays."""
        selected = rows.count()
        enqueued = 0
        for row in rows.filter(status__in=(SUCCESSFUL, FAILED), backend__in=list(task_backends.settings)):
            try:
                task = task_at(row.task_path)
                task = task.using(priority=row.priority, queue_name=row.queue_name, backend=row.backend)
            except ImportError, InvalidTask:
                continue
            task.enqueue(*row.args, **row.kwargs)
            enqueued += 1
        rule = "A task must have finished, and the project must still have the task and its queue."
        self._report(request, enqueued, selected, "enqueued again", rule)

    def _report(self, request: Any, done: int, selected: int, verb: str, rule: str) -> None:
        if done == selected:
            self.message_user(request, f"Tasks {verb}: {done}.", messages.SUCCESS)
        else:
            self.message_user(request, f"Tasks {verb}: {done} of {selected}. {rule}", messages.WARNING)
