"""`kraft sql`: one query over topics."""

from __future__ import annotations

from typing import Annotated

import typer

from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.terminal.documents import OutputFormat
from cli.terminal.tables import Cell, Remark, Styled, Table
from kraft.admin.operations.iceberg.sql import QueryResult, run_query

noun = Noun()


@noun.command(task="run the query", examples=["kraft sql 'select count(*) from orders'"])
async def sql(
    session: Invocation,
    query: Annotated[str, typer.Argument(help="A query in DuckDB's SQL", show_default=False)],
) -> None:
    """Query topics as tables, with all records that are committed now.

    DuckDB runs in this process. It reads a topic's Iceberg table, if there is one, and the later records.
    `describe TOPIC` shows the columns.
    """
    as_documents = session.output in (OutputFormat.JSON, OutputFormat.YAML)
    result = await run_query(session.target, query, as_documents=as_documents)
    session.show(result.rows, lambda: [_table(result)], (row[0] for row in result.rows))
    session.warn(*result.warnings)


def _table(result: QueryResult) -> Table:
    def cell(text: str | None, is_number: bool) -> Cell:
        return Styled("NULL", "dim", is_number) if text is None else Styled(text, "", is_number)

    rows = [tuple(map(cell, row, result.is_number)) for row in result.rows]
    return Table(result.columns, rows, Remark("No rows."))
