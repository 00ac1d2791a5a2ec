"""`kraft doctor`: findings, each with its next step."""

from collections.abc import Iterator
from typing import Annotated, Final

import typer

from cli.frame.execution import DEGRADED, UNAVAILABLE
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.terminal.tables import Block, Styled
from kraft.admin.operations.doctor.coverage import is_failure
from kraft.admin.operations.doctor.examination import DoctorReport, examine_cluster
from kraft.admin.operations.doctor.findings import DoctorLimits
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_duration, parse_duration_ms

_LONGEST_PHRASE: Final = 15
"""Words of a subject that may share its line with others."""
_SHOWN_SUBJECTS: Final = 8
SEVERITY_COLOURS: Final = {"critical": "red", "warning": "yellow", "note": "cyan"}
_DEFAULTS: Final = DoctorLimits()
_OBSERVATION: Final = format_duration(_DEFAULTS.observe_ms)
_TRANSACTION_AGE: Final = format_duration(_DEFAULTS.transaction_age_ms)
_MIN_VALIDITY: Final = format_duration(_DEFAULTS.min_validity_ms)
_STUCK_AFTER: Final = f"{_DEFAULTS.stuck_after_ms // 1000}s"

noun = Noun()


@noun.command(
    task="examine the cluster", examples=["kraft doctor", "kraft doctor --max-lag 500000 --output json"]
)
async def doctor(
    session: Invocation,
    *,
    observe: Annotated[
        str, typer.Option(metavar="DURATION", help="Time to watch groups for rebalances and commits")
    ] = _OBSERVATION,
    stuck_after: Annotated[
        str,
        typer.Option(
            metavar="DURATION", help="Age of an unread record after which its group may count as stuck"
        ),
    ] = _STUCK_AFTER,
    max_lag: Annotated[
        int, typer.Option(metavar="RECORDS", min=0, help="Acceptable lag of a group")
    ] = _DEFAULTS.max_lag,
    max_disk: Annotated[
        int, typer.Option(metavar="PERCENT", min=0, max=100, help="Acceptable disk usage")
    ] = _DEFAULTS.max_disk_percent,
    transaction_age: Annotated[
        str, typer.Option(metavar="DURATION", help="Age after which a transaction may count as hanging")
    ] = _TRANSACTION_AGE,
    min_validity: Annotated[
        str, typer.Option(metavar="DURATION", help="Time for which brokers' certificates must stay valid")
    ] = _MIN_VALIDITY,
    strict: Annotated[
        bool, typer.Option("--strict", help="Exit with status 3 after any finding or incomplete check")
    ] = False,
) -> int:
    """Look for problems and risks, and give the next step for each. Changes nothing.

    Exit status: 0 no finding or only notes, 3 a warning or a check without an answer, 4 a critical finding.
    """
    limits = DoctorLimits(
        max_lag, max_disk, *map(parse_duration_ms, (transaction_age, observe, min_validity, stuck_after))
    )
    report = await examine_cluster(session.target, limits)
    session.show(report, lambda: _view(report), dict.fromkeys(finding.rule for finding in report.findings))
    session.warn(*(f"a check is incomplete: {gap}" for gap in report.gaps))
    severities = {finding.severity for finding in report.findings}
    if "critical" in severities:
        return UNAVAILABLE
    is_degraded = "warning" in severities or any(map(is_failure, report.gaps))
    return DEGRADED if is_degraded or (strict and (severities or report.gaps)) else 0


def _view(report: DoctorReport) -> Iterator[Block]:
    indent = " " * 10
    for finding in report.findings:
        yield [
            Styled(finding.severity.ljust(len(indent)), f"bold {SEVERITY_COLOURS[finding.severity]}"),
            Styled(finding.summary, "bold"),
        ]
        if finding.subjects:
            rest = len(finding.subjects) - _SHOWN_SUBJECTS
            shown = [*finding.subjects[:_SHOWN_SUBJECTS], *([f"and {rest:,} more"] if rest > 0 else [])]
            are_sentences = any(
                ". " in subject or len(subject.split()) > _LONGEST_PHRASE for subject in shown
            )
            yield from (indent + line for line in (shown if are_sentences else [", ".join(shown)]))
        yield indent + finding.advice
        yield [Styled(f"{indent}$ ", "dim"), Styled(finding.command, "green")]
        yield ""
    if report.findings:
        checks = len(report.checked) + len(report.incomplete)
        yield f"{counted(len(report.findings), 'finding')} in {checks} checks."
    elif report.gaps:
        yield Styled("No findings, but some checks are incomplete.", "bold yellow")
    else:
        yield [Styled("No findings. ", "bold green"), Styled(f"Checked: {', '.join(report.checked)}.", "dim")]
    if report.incomplete:
        yield Styled(f"Not fully checked: {', '.join(report.incomplete)}.", "yellow")
