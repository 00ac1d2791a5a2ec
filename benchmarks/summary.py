"""The tables of docs/benchmarks.md: a few figures for users, with two digits and their range."""

from __future__ import annotations

import textwrap
from collections.abc import Mapping
from dataclasses import dataclass

from benchmarks.figures import Figure, Spread, shown
from benchmarks.results import Result

DIGITS = 2


@dataclass(frozen=True, slots=True)
class Table:
    """Figures of one benchmark and one build. `rows` has a label for the end of each figure's name."""

    heading: str
    benchmark: str
    rows: Mapping[str, str]


TABLES = (
    Table(
        "Start, memory and failover",
        "beside_kafka",
        {
            "one node: start to the first record": "one node: from the start to the first record",
            "one node: idle memory": "one node: idle memory",
            "3 replicas: start to the first record": "three nodes: from the start to the first record",
            "3 replicas: idle memory": "three nodes: idle memory of all",
            "after its leader is killed, median": "a producer's wait after its leader is killed",
        },
    ),
    Table(
        "Throughput and latency",
        "beside_kafka",
        {
            "one node, bulk: produce": "one node, bulk: produce",
            "one node, bulk: consume": "one node, bulk: consume",
            "one node, bulk: CPU to produce": "one node, bulk: CPU to produce",
            "one node, single records: p50": "one node, single records: median wait",
            "one node, single records: CPU": "one node, single records: CPU",
            "3 replicas, bulk: produce": "three replicas, bulk: produce",
            "3 replicas, bulk: consume": "three replicas, bulk: consume",
            "3 replicas, bulk: CPU to produce": "three replicas, bulk: CPU to produce",
        },
    ),
    Table(
        "Tiered topics",
        "tiered_reads",
        {
            "with the store on the same cores": "a consumer, from SeaweedFS",
            "with 100 ms for each request": "the same, with 100 ms for each request",
        },
    ),
    Table("Queues", "queues", {"500 records: acknowledged records": "taken and accepted, 500 at a time"}),
    Table(
        "Celery",
        "celery_tasks",
        {
            "round trip from `delay()` to `get()`, p50": "from `delay()` to `get()`: median",
            "completed tasks, from a backlog": "a worker with a backlog",
            "calls of `delay()` by one thread": "`delay()` in one thread",
        },
    ),
    Table(
        "The compiled build",
        "compiled",
        {"one node, pipelined single records, compiled": "one node: pipelined small requests"},
    ),
    Table(
        "Python clients",
        "clients",
        {"produce 1 KiB": "produce values of 1 KiB", "consume 1 KiB": "consume values of 1 KiB"},
    ),
    Table("Reading into Arrow", "arrow", {"`to_arrow`, a dataclass": "`to_arrow` of a dataclass"}),
)


def markdown(results: Mapping[str, Result]) -> str:
    """A section for each table that has figures, and then the machines of those figures."""
    parts = []
    machines: dict[str, None] = {}
    for table in TABLES:
        result = results.get(table.benchmark)
        if result is None or not (rows := _rows_of(table, result)):
            continue
        parts += [f"## {table.heading}", _caption(result.version, list(rows.values())), _table(rows)]
        machines[result.machine] = None
    parts += [
        "## The machine",
        *(textwrap.fill(f"{each}.", 110, break_on_hyphens=False) for each in machines),
    ]
    return "\n\n".join(parts)


def _rows_of(table: Table, result: Result) -> dict[str, Figure]:
    """The table's figures by label. A product that fell behind shows only the machine's limit: no row."""
    return {
        label: figure
        for ending, label in table.rows.items()
        for figure in result.figures
        if figure.name.endswith(ending) and all(other.value is not None for other in figure.beside)
    }


def _caption(version: str, figures: list[Figure]) -> str:
    (build,) = {figure.build for figure in figures}
    has_ranges = any(figure.spread for figure in figures)
    return f"kraft-node {version}, {build} build." + ("" if has_ranges else " This run recorded no range.")


def _table(rows: Mapping[str, Figure]) -> str:
    others = list(dict.fromkeys(other.name for figure in rows.values() for other in figure.beside))
    lines = [["figure", "kraft-node", *others], ["---", *["---:"] * (1 + len(others))]]
    for label, figure in rows.items():
        theirs = {other.name: _cell(other.value, other.spread, figure.unit) for other in figure.beside}
        own = _cell(figure.value, figure.spread, figure.unit)
        lines.append([label, own, *(theirs.get(name, "") for name in others)])
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def _cell(value: float | None, spread: Spread | None, unit: str) -> str:
    if value is None:
        return ""
    text = f"{shown(value, DIGITS)} {unit}"
    return f"{text} ({shown(spread[0], DIGITS)} to {shown(spread[1], DIGITS)})" if spread else text
