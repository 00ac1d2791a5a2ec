"""`python -m chaos check FILE`: check the recorded history of a run."""

from pathlib import Path
from typing import Annotated

import typer
from rich.console import Console

from chaos.judge.anomalies import Judgement, check
from chaos.judge.history_file import HistoryFileError, read_history
from kraft.process.complaints import MISUSE, complain
from kraft.process.printable import printable


def check_history(
    file: Annotated[Path, typer.Argument(help="A history, as a run writes it (JSON lines)")],
) -> None:
    """Check a recorded history: exit status 0 if it passed, 1 if not, 2 if the file is not a history."""
    console = Console(emoji=False, highlight=False)
    try:
        judgement = check(read_history(file))
    except OSError as error:
        _refuse(f"{file}: {error.strerror}")
    except (HistoryFileError, ValueError, OverflowError) as error:
        _refuse(f"{file}: {error}")
    for line in judgement_lines(judgement):
        console.print(printable(line), markup=False, soft_wrap=True)
    raise typer.Exit(0 if judgement.held else 1)


def judgement_lines(judgement: Judgement) -> list[str]:
    """Format a judgement: one figure per line, then the verdict."""
    totals = judgement.totals
    figures = {
        "sent": totals.sent,
        "acknowledged": totals.acknowledged,
        "refused": totals.refused,
        "read": totals.read,
        "transactions": totals.transactions,
        "offset commits": totals.offset_commits,
        **totals.of_queues(),
    }
    lines = [f"{name:<16}{count:>12,}" for name, count in figures.items()]
    if totals.unjudged:
        lines.append(
            f"{totals.unjudged:,} acknowledged records were not read, and no final read covered them"
        )
    return [*lines, *judgement.lines(), "HELD" if judgement.held else "BROKEN"]


def _refuse(reason: str) -> None:
    raise typer.Exit(complain(reason, MISUSE))
