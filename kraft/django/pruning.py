"""Deletes old results, for `kraft_prune` and for workers with `--prune-days`."""

from datetime import timedelta
from typing import Any

from django.utils import timezone

from kraft.django.models import stored_tasks

MOST_DAYS = 36_500
_BATCH = 500
"""Rows of one statement, so that no lock lasts long."""


def old_results(days: float) -> Any:
    """The rows of the tasks that have finished at least `days` days ago."""
    return stored_tasks().filter(finished_at__lte=timezone.now() - timedelta(days=days))


def delete_batch(rows: Any) -> int:
    """Delete some of the rows, and return their number."""
    ids = list(rows.values_list("pk", flat=True)[:_BATCH])
    return int(rows.filter(pk__in=ids).delete()[0])
