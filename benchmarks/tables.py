"""The tables of benchmarks/RESULTS.md: all figures of a run, with their ranges and ratios."""

import itertools
import textwrap
from collections.abc import Iterator, Sequence

from benchmarks.figures import BEHIND, Figure, Spread, shown

SUBJECTS = {
    "broker_loads": "Loads beside a warm Apache Kafka",
    "single_copy": "A single node that syncs",
    "beside_kafka": "Beside Apache Kafka",
    "suites": "Small test suites beside Apache Kafka",
    "cold_reads": "Beside a reader of cold records",
    "autopilot": "While the autopilot moves replicas",
    "paused_leader": "A paused leader",
    "bulk_writer": "Beside a bulk producer",
    "light_tailing": "Tailing readers on a quiet node",
    "large_restarts": "Restarts with many partitions",
    "large_metadata": "Metadata of a million partitions",
    "backups": "The cost of the backup",
    "tiered_reads": "Reads of tiered topics",
    "mirrors": "A mirror beside MirrorMaker 2",
    "queues": "Queues",
    "celery_tasks": "Celery beside Redis",
    "transactions": "Transactions",
    "validation": "Validation of schema ids",
    "registry": "Schema registry",
    "arrow": "Reading into Arrow",
    "clients": "The SDK beside other Python clients",
    "overload": "Overload",
    "neighbours": "A modest client beside its neighbours",
    "small_requests": "Small requests",
    "processes": "Several processes",
    "acls": "ACLs",
    "long_line": "Replication over a long distance",
    "metadata_commit": "Metadata commits",
    "test_kit": "The test kit",
    "command_start": "The start of a command",
    "record_filter": "Filtering records",
}
"""The benchmarks whose results are stored, with their headings. No two of them measure the same quantity."""


def markdown_tables(figures: Sequence[Figure], names: Sequence[str], machine: str) -> str:
    """The machine, and a section for each of the named benchmarks."""
    parts = [textwrap.fill(f"Machine: {machine}.", 110, break_on_hyphens=False)]
    for name in names:
        own = [figure for figure in figures if figure.benchmark == name]
        tables = [_table(list(some)) for _, some in itertools.groupby(own, lambda each: bool(each.beside))]
        parts += [f"### {SUBJECTS.get(name, name)}", *(tables or ["Not measured in this run."])]
    return "\n\n".join(parts)


def _table(figures: Sequence[Figure]) -> str:
    others = list(dict.fromkeys(other.name for figure in figures for other in figure.beside))
    head = ["figure", "build", "kraft-node"]
    for name in others:
        head += [name, "ratio"]
    rows = [head, ["---", "---", *["---:"] * (len(head) - 2)]]
    rows += [list(_cells(figure, others)) for figure in figures]
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def _cells(figure: Figure, others: Sequence[str]) -> Iterator[str]:
    yield figure.name
    yield figure.build
    yield value_cell(figure.value if figure.has_kept_up else None, figure.spread, figure.unit)
    beside = {other.name: other for other in figure.beside}
    for other in map(beside.get, others):
        yield value_cell(other.value, other.spread, figure.unit) if other else ""
        yield (
            shown(figure.ratio(other.value))
            if other and other.value is not None and figure.has_kept_up
            else ""
        )


def value_cell(value: float | None, spread: Spread | None, unit: str, digits: int = 3) -> str:
    """A value with its unit and its range. None stands for a product that has not kept up."""
    if value is None:
        return BEHIND
    text = f"{shown(value, digits)} {unit}"
    return f"{text} ({shown(spread[0], digits)} to {shown(spread[1], digits)})" if spread else text
