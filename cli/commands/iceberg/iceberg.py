"""`kraft iceberg`: the Iceberg tables of topics."""

from collections.abc import Iterator
from typing import Annotated

import typer

from cli.frame.changes import Impact
from cli.frame.completion import complete_topics
from cli.frame.execution import DEGRADED
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.terminal.tables import Block, Cell, Heading, Remark, Styled, Table, count, size
from kafkawire.private.iceberg import FOR_OTHER_ENGINES, TableStatus
from kraft.admin.operations.iceberg.losses import way_back
from kraft.admin.operations.iceberg.tables import (
    IcebergTable,
    IcebergTables,
    drop_table,
    flush_table,
    gap_line,
    list_tables,
    require_table,
    turn_on,
)
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import parse_duration_ms
from kraft.process.clock import SystemClock

noun = Noun()

_Topic = Annotated[str, typer.Argument(help="The topic", autocompletion=complete_topics, show_default=False)]
_Wait = Annotated[
    str, typer.Option("--wait", metavar="DURATION", help="Give up after this time without progress")
]


@noun.command("status", task="list the Iceberg tables", examples=["kraft iceberg status"])
async def status(session: Invocation) -> int:
    """Show each table with its rows and its lag.

    The exit status is 3 if a table has a problem or cannot keep up, or if its lag is unknown.
    """
    found = await list_tables(session.target)
    now_ms = SystemClock().wall_ms()
    session.show(found, lambda: _status_view(found, now_ms), (table.topic for table in found.tables))
    session.warn(*found.gaps)
    for table in found.tables:
        _remark_on(session, table)
    is_degraded = any(table.problem or table.is_overdue(now_ms) for table in found.tables)
    return DEGRADED if is_degraded or found.gaps else 0


def _remark_on(session: Invocation, table: TableStatus) -> None:
    if table.gaps:
        session.warn(gap_line(table.topic, table.gaps))
    for line in table.warnings:
        (session.note if line.startswith(FOR_OTHER_ENGINES) else session.warn)(f"{table.topic}: {line}")


def _status_view(found: IcebergTables, now_ms: int) -> Iterator[Block]:
    header = ("topic", "state", "kind", "rows", "lag", "bad records", "files", "size", "writer")
    rows = [
        (
            table.topic,
            _state(table, now_ms),
            "upsert" if table.has_upserts else "append",
            count(table.rows),
            count(table.lag),
            count(table.bad_records, "yellow" if table.bad_records else ""),
            count(table.files),
            size(table.size),
            table.writer,
        )
        for table in found.tables
    ]
    yield Table(header, rows, Remark(f"No Iceberg tables. {turn_on('TOPIC')}"), ("writer", "files", "kind"))
    if failing := [table for table in found.tables if table.problem]:
        yield Heading("Problems")
        yield from (Styled(f"{table.topic}: {table.problem}", "red") for table in failing)


def _state(table: IcebergTable, now_ms: int) -> Cell:
    if table.problem:
        return Styled("failing", "red")
    if table.awaits_copy:
        return Styled("copying", "yellow")
    if not table.is_enabled:
        return "off"
    if table.is_overdue(now_ms):
        return Styled("behind", "yellow")
    return Styled("running", "green") if table.offsets else Styled("starting", "yellow")


@noun.command(
    "flush", task="flush the table {topic!r}", examples=["kraft iceberg flush orders  # needs a table"]
)
async def flush(session: Invocation, topic: _Topic, wait: _Wait = "1m") -> None:
    """Wait until the table has all records that are committed now.

    Waits for open transactions too. The brokers also commit automatically, every iceberg.commit.interval.ms.
    """
    patience = parse_duration_ms(wait) / 1000
    said = set[str]()
    with session.progress("writing", unit="rows") as bar:

        def on_look(table: TableStatus) -> None:
            bar.update(table.rows)
            if table.problem and table.problem not in said:
                said.add(table.problem)
                session.warn(table.problem)

        table = await flush_table(session.target, topic, patience, on_look)
    session.show(table, lambda: [f"The table {topic} has {counted(table.rows, 'row')}."], [topic])
    if table.bad_records:
        session.warn(f"{counted(table.bad_records, 'record')} could not be decoded. See the column _error")
    _remark_on(session, table)


@noun.command(
    "drop",
    task="drop the table {topic!r}",
    changes=True,
    previews=True,
    examples=["kraft iceberg drop orders --execute  # needs a table"],
)
async def drop(session: Invocation, topic: _Topic) -> None:
    """Delete a table, and keep the topic. Shows a preview without --execute.

    While iceberg.enable is true, a new table begins with the records that the topic still has. The old files
    stay until their restore points expire.
    """
    table = await require_table(session.target, topic)
    session.note(f"A new table lacks the rows whose records are no longer in the topic. {way_back(table)}.")
    if session.proceeds(f"drop the table {topic} with {counted(table.rows, 'row')}", Impact.DESTROYS):
        await drop_table(session.target, topic)
        sequel = " A new table is built from the topic's records." if table.is_enabled else ""
        session.show(table, lambda: [f"Dropped the table {topic}.{sequel}"], [topic])
