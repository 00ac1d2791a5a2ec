"""The age of a backup, for every view that shows it."""

from cli.terminal.tables import Styled
from kraft.admin.operations.backups.status import BackupSummary
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_age

ENDED_CELL = Styled("no longer configured", "yellow")
"""The cell for a cluster that had a backup."""


def age_cell(backup: BackupSummary) -> Styled:
    """A cell like `12s old`, or `1h old (1 problem)`."""
    text = "no restore point" if backup.age_ms is None else f"{format_age(backup.age_ms)} old"
    problems = f" ({counted(backup.problems, 'problem')})" if backup.problems else ""
    return Styled(text + problems, "yellow" if backup.is_overdue or problems else "")
