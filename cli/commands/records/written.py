"""Reports the records that `produce` and `replay` have written."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager

from cli.frame.invocation import Invocation
from cli.terminal.tables import Block, Table, count
from kraft.admin.operations.records.producing import ProduceReport
from kraft.admin.operations.safe_text import counted


@contextmanager
def counted_when_interrupted(session: Invocation) -> Iterator[None]:
    """Put the outcome of a cancelled TopicWriter into the line after Ctrl-C."""
    try:
        yield
    except asyncio.CancelledError as cancelled:
        for note in getattr(cancelled, "__notes__", ()):
            session.done(note)
        raise


def show_written(session: Invocation, report: ProduceReport) -> None:
    """Print the number of records and their offsets."""
    summary = f"{counted(report.count, 'record')} written to {report.topic}"
    session.done(summary)
    rows = [
        (written.partition, count(written.count), written.first_offset, written.last_offset)
        for written in report.partitions
    ]
    blocks: list[Block] = [summary]
    if report.count == 1:
        blocks = [f"{summary}, partition {rows[0][0]}, offset {rows[0][2]}"]
    elif rows:
        blocks.append(Table(("partition", "records", "first offset", "last offset"), rows))
    session.show(report, lambda: blocks, [report.topic])
