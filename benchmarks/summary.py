"""The tables of docs/benchmarks.md: a few figures for users, with two digits and their range."""

from __future__ import annotations

import textwrap
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from benchmarks.figures import BEHIND, Figure, Other, Spread, shown
from benchmarks.results import Result

DIGITS = 2
LOADS = "broker_loads"
LOAD_TABLES = {"CPU": "CPU of the brokers", "p99": "Latency: p99", "rate": "Throughput"}
"""The heading for each quantity of the benchmark LOADS. Each load is a row."""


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
        {
            "produce 50 to 150 B": "produce values of 50 to 150 bytes",
            "produce one by one 50 to 150 B": "produce them with a call for each record",
            "consume 50 to 150 B": "consume values of 50 to 150 bytes",
            "consume one by one 50 to 150 B": "consume them one by one",
            "produce 1 KiB": "produce values of 1 KiB",
            "consume 1 KiB": "consume values of 1 KiB",
        },
    ),
    Table("Reading into Arrow", "arrow", {"`to_arrow`, a dataclass": "`to_arrow` of a dataclass"}),
)


def markdown(results: Mapping[str, Result]) -> str:
    """A section for each table that has figures, and then the machines of those figures."""
    parts = _where_kafka_is_better(results)
    machines: dict[str, None] = {}
    for table in (*_load_tables(results), *TABLES):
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


def _load_tables(results: Mapping[str, Result]) -> Iterator[Table]:
    names = [figure.name for figure in results[LOADS].figures] if LOADS in results else []
    for quantity, heading in LOAD_TABLES.items():
        ending = f": {quantity}"
        yield Table(
            heading, LOADS, {name: name.removesuffix(ending) for name in names if name.endswith(ending)}
        )


def _where_kafka_is_better(results: Mapping[str, Result]) -> list[str]:
    """A section with every such figure of any benchmark, however small the difference."""
    rows = {
        f"{figure.name} ({result.version})": figure
        for _, result in sorted(results.items(), key=lambda each: each[0] != LOADS)
        for figure in result.figures
        if any(other.name.startswith("Apache Kafka") and _is_better(other, figure) for other in figure.beside)
    }
    caption = "These are all results in which Kafka was ahead, each with the measured version of kraft-node."
    return ["## Where Kafka is better", caption, _table(rows)] if rows else []


def _is_better(other: Other, figure: Figure) -> bool:
    if other.value is None or not figure.has_kept_up:
        return other.value is not None
    is_rate = figure.unit.endswith("/s")
    return other.value > figure.value if is_rate else other.value < figure.value


def _rows_of(table: Table, result: Result) -> dict[str, Figure]:
    """The table's figures by label."""
    return {
        label: figure
        for ending, label in table.rows.items()
        for figure in result.figures
        if figure.name.endswith(ending)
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
        own = _cell(figure.value if figure.has_kept_up else None, figure.spread, figure.unit)
        lines.append([label, own, *(theirs.get(name, "") for name in others)])
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def _cell(value: float | None, spread: Spread | None, unit: str) -> str:
    if value is None:
        return BEHIND
    text = f"{shown(value, DIGITS)} {unit}"
    return f"{text} ({shown(spread[0], DIGITS)} to {shown(spread[1], DIGITS)})" if spread else text
