"""The tables of docs/benchmarks.md: a few figures for users, with two digits and their range."""

import textwrap
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace

from benchmarks.figures import BEHIND, Figure, Other, shown
from benchmarks.results import Result
from benchmarks.tables import value_cell

DIGITS = 2
LOADS = "broker_loads"
QUANTITIES = {"CPU": "CPU of the brokers", "rate": "throughput", "p99": "latency: p99"}
"""The columns of the table of loads, by the end of their figures' names. A load is whatever has a CPU."""


@dataclass(frozen=True, slots=True)
class Table:
    """Figures of one benchmark and one build. `rows` has a label for the end of each figure's name."""

    heading: str
    benchmark: str
    rows: Mapping[str, str]


SUITES = Table(
    "Test suites under `dev`",
    "suites",
    {
        f"50 small tests, {client}": f"50 small tests with the start: {client}"
        for client in ("Java", "confluent-kafka", "kafka-python", "aiokafka", "kafkajs", "franz-go", "Sarama")
    },
)

SINGLE_COPY_LOADS = (
    "one waiting producer",
    "20 waiting producers, one partition",
    "20 waiting producers, 30 partitions",
    "a request for each record",
    "keys on 100 partitions",
    "bulk produce",
    "commits of ten offsets",
    "small transactions",
)
LOADS_BESIDE_KAFKAS_DEFAULT = ("one waiting producer", "20 waiting producers, one partition", "bulk produce")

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
        "A single node that syncs",
        "single_copy",
        {
            **{f"synced, {load}: rate": f"both sync: {load}" for load in SINGLE_COPY_LOADS},
            **{f"slow sync, {load}: rate": f"a sync takes 2 ms: {load}" for load in SINGLE_COPY_LOADS},
            **{
                f"default settings, {load}: rate": f"Kafka's default, without syncs: {load}"
                for load in LOADS_BESIDE_KAFKAS_DEFAULT
            },
        },
    ),
    replace(SUITES, rows={**SUITES.rows, "KIP-848 group": "a second member joins a KIP-848 group"}),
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
        "Python clients",
        "clients",
        {
            "produce 50 to 150 B, keys on 100 partitions": "100 partitions, keys: produce 50 to 150 bytes",
            "produce one by one 50 to 150 B, keys on 100 partitions": "100 partitions: produce one by one",
            "produce one by one, blocking, 50 to 150 B, keys on 100 partitions": (
                "100 partitions: one by one, with `kraft.sync`"
            ),
            "consume 50 to 150 B, keys on 100 partitions": "100 partitions: consume in batches",
            "consume one by one 50 to 150 B, keys on 100 partitions": "100 partitions: consume one by one",
            "produce 1 KiB, 1 partition": "1 partition, no keys: produce 1 KiB",
            "consume 1 KiB, 1 partition": "1 partition: consume 1 KiB in batches",
        },
    ),
    Table("Reading into Arrow", "arrow", {"`to_arrow`, a dataclass": "`to_arrow` of a dataclass"}),
)


HEADLINE = Table(
    "",
    "beside_kafka",
    {
        "one node: start to the first record": "a node's start, until it has stored a record",
        "one node: idle memory": "an idle node's memory",
        "after its leader is killed, median": "a producer's wait after its leader is killed",
    },
)


def headline(result: Result, suites: Result) -> str:
    """The table on the README's first screen, from the results of `beside_kafka` and `suites`."""
    rows = _rows_of(HEADLINE, result)
    (kafka,) = {figure.beside[0].name for figure in rows.values()}
    lines = [
        ["[measured](docs/benchmarks.md)", f"kraft-node {result.version}", kafka],
        ["---", "---:", "---:"],
    ]
    for label, figure in rows.items():
        values = (figure.value, figure.beside[0].value)
        lines.append([label, *(value_cell(value, None, figure.unit, DIGITS) for value in values)])
    return _joined([*lines, _row_of_suites(suites, is_dated=suites.version != result.version)])


def _row_of_suites(result: Result, *, is_dated: bool) -> list[str]:
    """The range of the clients' times, and of the factors between the two products."""
    times = [(each.value, each.beside[0].value or 0.0) for each in _rows_of(SUITES, result).values()]

    def span(values: list[float]) -> str:
        return f"{shown(min(values), DIGITS)} to {shown(max(values), DIGITS)}"

    factors = span([theirs / own for own, theirs in times])
    label = f"50 small tests in each of seven clients: {factors} times as fast"
    own, theirs = (f"{span(list(each))} s" for each in zip(*times, strict=True))
    return [label, f"{own} ({result.version})" if is_dated else own, theirs]


def comparison(results: Mapping[str, Result]) -> str:
    """The README's sentence on the loads. It names each load for which Kafka needs less CPU."""
    loads = {title: row["CPU"] for title, (_, row) in _compared_loads(results).items()}
    cheaper = [title for title, cpu in loads.items() if _is_better(cpu.beside[0], cpu)]
    count = f"{len(cheaper)} of [{len(loads)} loads](docs/benchmarks.md)"
    names = f": {'; '.join(cheaper)}" if cheaper else ""
    others = "That page marks each figure in which Kafka is better."
    return _filled(f"On two cores, Kafka needed less CPU for {count}{names}. {others}")


def _compared_loads(results: Mapping[str, Result]) -> dict[str, tuple[Result, dict[str, Figure]]]:
    compared = [results[name] for name in (LOADS, "beside_kafka") if name in results]
    return {title: (result, row) for result in compared for title, row in _loads_of(result).items()}


def markdown(results: Mapping[str, Result]) -> str:
    """The comparison with Kafka, a section for each table that has figures, and the machines of those."""
    compared = [results[name] for name in (LOADS, "beside_kafka") if name in results]
    loads = _compared_loads(results)
    parts = ["## Loads beside Apache Kafka", *_table_of_loads(loads)] if loads else []
    others = {name: result for name, result in results.items() if name != "single_copy"}  # has its own table
    parts += _where_else_kafka_is_better(others, [each for _, row in loads.values() for each in row.values()])
    machines = dict.fromkeys(result.machine for result in compared)
    for table in TABLES:
        result = results.get(table.benchmark)
        if result is None or not (rows := _rows_of(table, result)):
            continue
        parts += [f"## {table.heading}", _caption(result.version, list(rows.values())), _table(rows)]
        machines[result.machine] = None
    parts += ["## The machine", *(_filled(f"{each}.") for each in machines)]
    return "\n\n".join(parts)


def _loads_of(result: Result) -> dict[str, dict[str, Figure]]:
    """The figures of each load, by quantity."""
    rows: dict[str, dict[str, Figure]] = {}
    for figure in result.figures:
        title, _, quantity = figure.name.rpartition(": ")
        if quantity in QUANTITIES and figure.beside:
            rows.setdefault(title, {})[quantity] = figure
    return {title: row for title, row in rows.items() if "CPU" in row}


def _table_of_loads(loads: Mapping[str, tuple[Result, Mapping[str, Figure]]]) -> list[str]:
    kafka = " and ".join(dict.fromkeys(row["CPU"].beside[0].name for _, row in loads.values()))
    caption = f"Each cell has kraft-node's figure, and then that of {kafka}. **Bold: Kafka is better.**"
    lines = [["load", *QUANTITIES.values(), "version"], ["---", *["---:"] * len(QUANTITIES), "---"]]
    for title, (result, row) in loads.items():
        lines.append(
            [title, *(_pair(row[each]) if each in row else "" for each in QUANTITIES), result.version]
        )
    return [_filled(caption), _joined(lines)]


def _pair(figure: Figure) -> str:
    (kafka,) = figure.beside
    own = shown(figure.value, DIGITS) if figure.has_kept_up else BEHIND
    if kafka.value is None:
        return f"{own} {figure.unit} / {BEHIND}" if figure.has_kept_up else f"both {BEHIND}"
    text = f"{own} / {shown(kafka.value, DIGITS)} {figure.unit}"
    return f"**{text}**" if _is_better(kafka, figure) else text


def _where_else_kafka_is_better(results: Mapping[str, Result], shown_above: list[Figure]) -> list[str]:
    """A section with every further figure of any benchmark in which Kafka is better."""
    rows = {
        f"{figure.name} ({result.version})": figure
        for result in results.values()
        for figure in result.figures
        if figure not in shown_above
        and any(
            other.name.startswith("Apache Kafka") and _is_better(other, figure) for other in figure.beside
        )
    }
    caption = (
        "These are all other results in which Kafka was ahead, each with the measured version of kraft-node."
    )
    return ["## Where else Kafka is better", caption, _table(rows)] if rows else []


def _is_better(other: Other, figure: Figure) -> bool:
    """Figures that are equal as printed are a tie."""
    if other.value is None or not figure.has_kept_up:
        return other.value is not None
    if shown(other.value, DIGITS) == shown(figure.value, DIGITS):
        return False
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
        theirs = {
            other.name: value_cell(other.value, other.spread, figure.unit, DIGITS) for other in figure.beside
        }
        own = value_cell(figure.value if figure.has_kept_up else None, figure.spread, figure.unit, DIGITS)
        lines.append([label, own, *(theirs.get(name, "") for name in others)])
    return _joined(lines)


def _joined(lines: Iterable[list[str]]) -> str:
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def _filled(text: str) -> str:
    return textwrap.fill(text, 110, break_on_hyphens=False)
