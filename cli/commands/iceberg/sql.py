"""`kraft sql`: queries over topics."""

from pathlib import Path
from typing import Annotated

import typer

from cli.commands.iceberg.sql_output import ResultFormat, ResultOutput
from cli.commands.iceberg.sql_prompt import run_prompt
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from kafkawire.codec.text_files import NotTextError, decode_text
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.iceberg.sql import DEFAULT_WAIT, require_libraries, run_query
from kraft.admin.operations.units import parse_duration_ms
from kraft.system.terminals import is_terminal

noun = Noun()


@noun.command(
    task="run the query",
    examples=[
        "kraft sql 'select count(*) from orders'",
        "kraft sql 'show tables'",
        "kraft sql 'from orders' -o csv",
    ],
)
async def sql(
    session: Invocation,
    query: Annotated[
        str | None,
        typer.Argument(
            help="A query in DuckDB's SQL. Without it, queries come from stdin or a prompt",
            show_default=False,
        ),
    ] = None,
    file: Annotated[
        Path | None, typer.Option("--file", "-f", metavar="FILE", help="Run the queries of this file")
    ] = None,
    output: Annotated[
        ResultFormat | None,
        typer.Option("--output", "-o", metavar="FORMAT", help="table, json, yaml, name, csv, or parquet"),
    ] = None,
    wait: Annotated[
        str, typer.Option(metavar="DURATION", help="How long to wait for open transactions")
    ] = f"{DEFAULT_WAIT:g}s",
    allow_incomplete: Annotated[
        bool, typer.Option("--allow-incomplete", help="Only warn if rows or values are known to be missing")
    ] = False,
    stable_only: Annotated[
        bool, typer.Option("--stable-only", help="Stop before an open transaction, instead of waiting for it")
    ] = False,
) -> None:
    """Query topics as tables, with all records that are committed now.

    DuckDB runs in this process. It reads a topic's Iceberg table, if there is one, and the later records.
    `show tables` lists the topics, and `describe TOPIC` shows the columns.
    """
    require_libraries()
    results = ResultOutput(session, output)

    async def run(text: str) -> None:
        with session.progress("reading", unit="offsets") as bar:
            result = await run_query(
                session.target,
                text,
                wait=parse_duration_ms(wait) / 1000,
                allow_incomplete=allow_incomplete,
                stable_only=stable_only,
                on_progress=bar.update,
            )
        try:
            results.show(result.table)
        finally:  # also if `head` has closed the output
            session.warn(*result.warnings)

    if query is None and file is None and is_terminal(session.terminal.stdin):
        results.require_several()
        await run_prompt(session, run)
        return
    statements = _statements(session, query, file)
    if len(statements) > 1:
        results.require_several()
    for statement in statements:
        await run(statement)


def _statements(session: Invocation, query: str | None, file: Path | None) -> list[str]:
    from kraft.iceberg.statements import split_statements

    if query is not None and file is not None:
        raise invalid("both a query and --file were given", "Pass one of them.")
    if query is not None and query != "-":
        return [query]
    statements, rest = split_statements(_script(session, file))
    if not statements and not rest:
        raise invalid("no query was given", "Pass it as an argument, with --file, or on stdin.")
    return [*statements, rest] if rest else statements


def _script(session: Invocation, file: Path | None) -> str:
    """The text of the file, or of stdin. Never guesses a code page, which could change a query's strings."""
    stdin = session.terminal.stdin
    if file is not None and file != Path("-"):
        data = file.read_bytes()
    else:
        data = stdin.buffer.read() if hasattr(stdin, "buffer") else stdin.read().encode()
    try:
        return decode_text(data).replace("\r\n", "\n")
    except NotTextError as error:
        raise invalid(f"cannot read the script: {error}", "Save it as UTF-8.") from None
