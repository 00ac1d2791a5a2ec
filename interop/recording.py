"""Each client's latest outcomes against our broker and Apache Kafka, stored as JSON.

`docs/compatibility.md` is generated from both recordings, so a run with only some clients updates only their
part.
"""

import json
from collections.abc import Iterable
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Self

from interop.clients import FOLDER
from interop.execution import Outcome, Report
from interop.steps import EXPECTED

_FOLDER = FOLDER / "recordings"
OURS = _FOLDER / "kraft-node.json"
KAFKA = _FOLDER / "apache-kafka.json"


@dataclass(frozen=True, slots=True)
class Recorded:
    """One client's run: the library, its version, and each step's outcome and detail."""

    library: str
    version: str
    outcomes: dict[str, str]
    reasons: dict[str, str]
    """Why a step is unsupported."""


@dataclass(slots=True)
class Recording:
    """The last runs against one kind of cluster, `title`, by client."""

    title: str = ""
    clients: dict[str, Recorded] = field(default_factory=dict)

    @classmethod
    def read(cls, path: Path) -> Self:
        """Load a recording; empty if the file does not exist."""
        if not path.exists():
            return cls()
        content = json.loads(path.read_text(encoding="utf-8"))
        return cls(content["title"], {name: Recorded(**each) for name, each in content["clients"].items()})

    def write(self, path: Path) -> None:
        """Write the recording sorted, so that diffs show only changed outcomes."""
        path.parent.mkdir(exist_ok=True)
        clients = {name: asdict(self.clients[name]) for name in sorted(self.clients)}
        content = {"title": self.title, "clients": clients}
        path.write_text(json.dumps(content, indent=1, ensure_ascii=False) + "\n", encoding="utf-8")

    def renew(self, title: str, reports: Iterable[Report]) -> None:
        """Update the recording with these runs."""
        self.title = title
        for report in reports:
            self.clients[report.client] = recorded(report)

    def outcomes(self, client: str) -> dict[str, str] | None:
        """A client's outcomes by step; None if the client is not recorded."""
        return self.clients[client].outcomes if client in self.clients else None


def recorded(report: Report) -> Recorded:
    """Convert a report to its stored form, with steps in table order."""
    found: dict[str, Outcome] = {step: report.outcome(step) for step in EXPECTED}
    return Recorded(
        report.library,
        report.version,
        {step: each.outcome for step, each in found.items()},
        {step: each.detail for step, each in found.items() if each.outcome == "unsupported"},
    )
