"""`kraft export`."""

from typing import Annotated

import typer

from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.terminal.documents import OutputFormat
from kraft.admin.operations.as_code.exporting import export_cluster
from kraft.admin.operations.as_code.resources import SECTIONS
from kraft.admin.operations.errors import FailureKind, OperationError, invalid, suggestion

noun = Noun()


@noun.command(
    task="export the cluster",
    examples=["kraft export > cluster.yaml", "kraft export 'ord*' --only topics,acls > orders.yaml"],
)
async def export(
    session: Invocation,
    patterns: Annotated[
        list[str] | None,
        typer.Argument(metavar="PATTERN", help="Only names like 'orders*'; the file keeps them as its scope"),
    ] = None,
    only: Annotated[
        list[str] | None, typer.Option(metavar="SECTION,…", help=f"Some of {', '.join(SECTIONS)}")
    ] = None,
    allow_incomplete: Annotated[
        bool, typer.Option("--allow-incomplete", help="Print the rest if a part cannot be exported")
    ] = False,
) -> None:
    """Print topics, configs, users, ACLs, quotas, mirrors and schemas as YAML, for `kraft apply`.

    Omits passwords, reassignment throttles, and topics that begin with _ unless a pattern names them.
    """
    sections = [word.strip().lower() for text in only or SECTIONS for word in text.split(",")]
    for word in sections:
        if word not in SECTIONS:
            advice = suggestion(word, SECTIONS) or f"Choose from {', '.join(SECTIONS)}."
            raise invalid(f"--only: {word!r} is not a section", advice)
    kinds = {kind for word in sections for kind in SECTIONS[word]}
    try:
        found = await export_cluster(session.target, kinds, patterns or ())
    except OperationError as error:
        if error.kind is FailureKind.DENIED:
            error.next_step += " --only leaves out the sections that you may not read."
        raise
    if found.gaps and not allow_incomplete:
        reason = f"the export would be incomplete: {'; '.join(found.gaps)}"
        advice = "Choose less with a pattern or --only, or pass --allow-incomplete."
        raise OperationError(FailureKind.REFUSED, reason, advice)
    if session.output is OutputFormat.TABLE:
        session.output = OutputFormat.YAML
    session.show(found.document, list, found.labels)
    session.warn(*found.gaps, *found.warnings)
    if patterns and not found.labels:
        session.warn("no name matches")
