"""The findings of `kraft doctor`."""

from collections.abc import Iterator, Sequence
from typing import Final

from textual.strip import Strip

from cli.commands.cluster.doctor import SEVERITY_COLOURS
from cli.terminal.tables import Styled
from cli.top.drawing.columns import Column
from cli.top.drawing.lines import paragraph
from cli.top.views.base import CommandDraft, KeyAction, Navigator, TableView
from kraft.admin.operations.doctor.examination import examine_cluster
from kraft.admin.operations.doctor.findings import Finding

_COLUMNS: Final[Sequence[Column[Finding]]] = (
    Column("SEVERITY", lambda finding: Styled(finding.severity, SEVERITY_COLOURS[finding.severity])),
    Column("FINDING", lambda finding: finding.summary),
)
_MAX_SUBJECTS: Final = 100


class DoctorView(TableView[Finding]):
    """Each finding with its next step."""

    interval = 30.0
    empty = "The doctor has found nothing wrong."

    def __init__(self, navigator: Navigator) -> None:
        super().__init__(navigator, "doctor", _COLUMNS, lambda finding: (finding.rule, finding.command))

    async def load(self) -> None:
        """Examine the cluster."""
        report = await examine_cluster(self.navigator.target, history=self.navigator.watcher.stalls)
        self.loaded = report.findings
        self.gaps = report.gaps
        self.empty = "No findings, but some checks are incomplete." if report.gaps else DoctorView.empty

    def details(self, finding: Finding, width: int) -> list[Strip]:
        """The advice, its command, and the affected topics, groups or nodes."""
        return [
            *paragraph(finding.summary, width, "bold"),
            *paragraph(finding.advice, width),
            *paragraph(finding.command, width, "cyan"),
            *paragraph(", ".join(finding.subjects[:_MAX_SUBJECTS]), width, "dim"),
        ]

    def actions(self) -> Iterator[KeyAction]:
        """Put the finding's command into the prompt."""
        if finding := self.pane.selected:
            command = CommandDraft(finding.command)
            yield KeyAction("enter", "next step", lambda: self.navigator.propose(command))
