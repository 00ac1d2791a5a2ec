"""`manage.py kraft_prune`."""

from __future__ import annotations

from argparse import ArgumentParser
from datetime import timedelta
from typing import Any

from django.core.management import BaseCommand, CommandError
from django.utils import timezone

from kraft.django.models import stored_tasks

_BATCH = 500
"""Rows of one statement, so that no lock lasts long."""
_MOST_DAYS = 36_500


class Command(BaseCommand):  # type: ignore[misc]
    """Deletes old results."""

    help = "Deletes the tasks that have finished long ago, with their results."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("--days", type=float, default=14, help="keep younger results; 14 by default")
        parser.add_argument("--dry-run", action="store_true", help="only count the tasks")

    def handle(self, *_: object, **flags: Any) -> str:
        if not 0 <= flags["days"] <= _MOST_DAYS:
            raise CommandError(f"--days {flags['days']} is wrong. Pass a number from 0 to {_MOST_DAYS}.")
        old = stored_tasks().filter(finished_at__lte=timezone.now() - timedelta(days=flags["days"]))
        if flags["dry_run"]:
            return f"Finished tasks to delete: {old.count()}"
        count = 0
        while ids := list(old.values_list("pk", flat=True)[:_BATCH]):
            count += old.filter(pk__in=ids).delete()[0]
        return f"Finished tasks deleted: {count}"
