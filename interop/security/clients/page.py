"""Writes docs/security/clients.md."""

from collections.abc import Mapping
from pathlib import Path

from interop.execution import Report
from interop.security.clients.rows import ADMINISTRATION, MODES, STEPS, Row
from interop.security.clients.run import names_the_cause, passes
from interop.security.markdown import paragraph, table
from interop.steps import UNSUPPORTED

PAGE = Path(__file__).parents[3] / "docs" / "security" / "clients.md"

_INTRODUCTION = """\
# Clients with TLS and SASL

<!-- Written by `python -m interop.security.clients`. Do not edit. -->

Each client ran against one node of {title}, which has ACLs and one listener for each column.
All SASL listeners use TLS. A cell says *yes* if all five steps passed:

1. Read a topic's metadata.
2. Produce a record.
3. Consume the record in a group.
4. Produce to a topic without an ACL, and get TOPIC_AUTHORIZATION_FAILED.
5. Fail with wrong credentials: a wrong password, a token with a foreign signature, or a certificate of
   another authority. With TLS alone, the client trusts another authority.
"""

_COMMANDS = """\
## Run it

    python -m interop.security.clients                  # all clients; writes this page
    python -m interop.security.clients kcat franz-go    # some clients
    python -m interop.security.clients --kafka kcat     # against Apache Kafka, with the same properties

The clients need Java 25, Maven, Go, Node and kcat. `keytool` makes Java's stores. The other clients read PEM
files. `make test-full` runs the Python clients.
"""

SILENT = "yes¹"


def generated(title: str, reports: Mapping[Row, Report]) -> str:
    """The page for a run."""
    cells = [
        [row.title, report.version, *(cell(mode, report) for mode in MODES)]
        for row, report in reports.items()
    ]
    parts = [_INTRODUCTION.format(title=title), table(["client", "version", *MODES.values()], cells)]
    if any(SILENT in row for row in cells):
        parts.append(paragraph("¹ Wrong credentials fail, but the client's error does not name the cause."))
    lacks = {
        f"- {row.title}: {found.detail}.\n"
        for row, report in reports.items()
        for found in report.outcomes.values()
        if found.outcome == UNSUPPORTED
    }
    if lacks:
        parts += ["Not offered:\n", "".join(sorted(lacks))]
    for report in (report for row, report in reports.items() if row.administers):
        rows = [
            [f"`{tool}`", what, "yes" if passes(action, report.outcome(action)) else "**no**"]
            for action, (tool, what) in ADMINISTRATION.items()
        ]
        parts += [
            "## Kafka's tools\n",
            paragraph(
                "The first row is `kafka-topics`, `kafka-console-producer` and `kafka-console-consumer`, "
                "with `--command-config`. These tools also ran, as a super user with SCRAM-SHA-512:"
            ),
            table(["tool", "steps", "passed"], rows),
        ]
    return "\n".join([*parts, _COMMANDS])


def cell(mode: str, report: Report) -> str:
    """A client's result on one listener."""
    found = {step: report.outcome(f"{mode} {step}") for step in STEPS}
    if all(each.outcome == UNSUPPORTED for each in found.values()):
        return "not offered"
    if failed := [step for step, each in found.items() if not passes(step, each)]:
        return f"**no**: {', '.join(failed)}"
    return "yes" if names_the_cause(mode, report) else SILENT
