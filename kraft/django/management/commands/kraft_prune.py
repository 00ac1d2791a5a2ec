"""`manage.py kraft_prune`."""

from argparse import ArgumentParser
from typing import Any

from django.core.management import BaseCommand, CommandError

from kraft.django.flags import days
from kraft.django.pruning import MOST_DAYS, delete_batch, old_results


class Command(BaseCommand):  # type: ignore[misc]
    """Deletes old results."""

    help = "Deletes the tasks that finished long ago, with their results."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument(
            "--days", type=days, default=14, help="keep results newer than this many days; 14 by default"
        )
        parser.add_argument("--dry-run", action="store_true", help="only count the tasks")

    def handle(self, *_: object, **flags: Any) -> str:
        if not 0 <= flags["days"] <= MOST_DAYS:
            raise CommandError(f"--days {flags['days']} is wrong. Pass a number from 0 to {MOST_DAYS}.")
        old = old_results(flags["days"])
        if flags["dry_run"]:
            return f"Finished tasks to delete: {old.count()}"
        count = 0
        while deleted := delete_batch(old):
            count += deleted
        return f"Finished tasks deleted: {count}"
