"""The tables of docs/benchmarks.md, from the figures of one run."""

from __future__ import annotations

import itertools
import textwrap
from collections.abc import Iterator, Sequence
from pathlib import Path

from benchmarks.figures import BEHIND, Figure, shown

PAGE = Path(__file__).parents[1] / "docs" / "benchmarks.md"
BEGIN, END = "<!-- written by `make bench ARGS=--write-page`: begin -->", "<!-- written: end -->"

SUBJECTS = {
    "beside_kafka": "Beside Apache Kafka",
    "cold_reads": "Beside a reader of cold records",
    "autopilot": "While the autopilot moves replicas",
    "paused_leader": "A paused leader",
    "bulk_writer": "Beside a bulk producer",
    "light_tailing": "Tailing readers on a quiet node",
    "large_restarts": "Restarts with many partitions",
    "backups": "The cost of the backup",
    "queues": "Queues",
    "celery_tasks": "Celery beside Redis",
    "compiled": "The compiled build",
    "transactions": "Transactions",
    "validation": "Validation of schema ids",
    "registry": "Schema registry",
    "arrow": "Reading into Arrow",
    "clients": "The SDK beside other Python clients",
}
"""The benchmarks of the page, with their headings. No two of them measure the same quantity."""

HEADLINES = (
    "one node, bulk: produce",
    "one node, bulk: consume",
    "one node, single records: p50",
    "one node: start to the first record",
    "one node: idle memory",
    "3 replicas, bulk: produce",
    "3 replicas, single records: p50",
    "3 replicas, single records: CPU",
    "3 replicas: a producer's wait after its leader is killed, median",
    "queue, fetches of 500 records: acknowledged records",
    "4,000 partitions: all nodes start and take writes",
)
"""The figures of the first table."""


def markdown_tables(figures: Sequence[Figure], names: Sequence[str], machine: str) -> str:
    """The first table, the machine, and a section for each of the named benchmarks."""
    first = [figure for name in HEADLINES for figure in figures if figure.name == name]
    parts = [_table(first, with_ratios=False)] if first else []
    parts.append(textwrap.fill(f"Machine: {machine}.", 110, break_on_hyphens=False))
    for name in names:
        own = [figure for figure in figures if figure.benchmark == name]
        tables = [_table(list(some)) for _, some in itertools.groupby(own, lambda each: bool(each.beside))]
        parts += [f"## {SUBJECTS.get(name, name)}", *(tables or ["Not measured in this run."])]
    return "\n\n".join(parts)


def with_tables(page: str, tables: str) -> str:
    """The text of the page, with new tables between its two marks."""
    return f"{page[: page.index(BEGIN)]}{BEGIN}\n\n{tables}\n\n{page[page.index(END) :]}"


def _table(figures: Sequence[Figure], *, with_ratios: bool = True) -> str:
    others = list(dict.fromkeys(other.name for figure in figures for other in figure.beside))
    head = ["figure", "build", "kraft-node"]
    for name in others:
        head += [name, "ratio"] if with_ratios else [name]
    rows = [head, ["---", "---", *["---:"] * (len(head) - 2)]]
    rows += [list(_cells(figure, others, with_ratios=with_ratios)) for figure in figures]
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def _cells(figure: Figure, others: Sequence[str], *, with_ratios: bool) -> Iterator[str]:
    yield figure.name
    yield figure.build
    yield f"{shown(figure.value)} {figure.unit}" + _bound(figure, figure.value, figure.bound) * with_ratios
    beside = {other.name: other for other in figure.beside}
    for other in map(beside.get, others):
        if other is None or other.value is None:
            cells = [BEHIND if other else "", ""]
        else:
            ratio = figure.ratio(other.value)
            cells = [f"{shown(other.value)} {figure.unit}", shown(ratio) + _bound(figure, ratio, other.bound)]
        yield from cells if with_ratios else cells[:1]


def _bound(figure: Figure, value: float, bound: float | None) -> str:
    limit, verdict = figure.judged(value, bound)
    return {"": "", "met": f" ({limit})", "missed": f" ({limit}, **missed**)"}[verdict]
