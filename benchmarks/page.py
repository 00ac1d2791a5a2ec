"""The tables of docs/benchmarks.md: one table for each subject."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from benchmarks.figures import Figure, shown

SUBJECTS = {
    "Beside Apache Kafka": ("beside_kafka",),
    "Throughput and latency": (
        "throughput",
        "small_requests",
        "acls",
        "replicated",
        "replication_cost",
        "tailing",
        "long_line",
        "tls",
    ),
    "All cores of a machine": ("processes",),
    "Failover": ("failover", "paused_leader"),
    "The autopilot": ("autopilot",),
    "Start and memory": ("startup", "idle_memory"),
    "Many partitions": ("many_partitions", "large_restarts", "punctuality"),
    "Metadata, groups and transactions": ("metadata_commit", "groups", "transactions"),
    "Queues": ("queues",),
    "Celery beside Redis": ("celery_tasks",),
    "Requests at their limits": ("loop_holds",),
    "The SDK beside other Python clients": ("clients",),
    "Reading into Arrow": ("arrow",),
    "The test kit": ("test_kit",),
    "Commands and searches": ("command_start", "record_filter", "console_messages"),
    "Administration of 10,000 partitions": ("large_cluster", "as_code", "scrapes"),
}
"""The benchmarks under each heading."""

_Row = Sequence[str]


def markdown_tables(figures: Sequence[Figure]) -> str:
    """A heading and a table for each subject that has figures."""
    parts = []
    for subject, benchmarks in SUBJECTS.items():
        if own := [figure for name in benchmarks for figure in figures if figure.benchmark == name]:
            head, *rows = _rows(own)
            rule = ["---", *["---:"] * (len(head) - 1)]
            parts += [f"### {subject}", "\n".join(f"| {' | '.join(row)} |" for row in (head, rule, *rows))]
    return "\n\n".join(parts)


def _rows(figures: Sequence[Figure]) -> Iterator[_Row]:
    if figures[0].benchmark == "beside_kafka":
        return _ratios(figures)
    return _comparisons(figures) if any(figure.beside for figure in figures) else _bounds(figures)


def _ratios(figures: Sequence[Figure]) -> Iterator[_Row]:
    yield "figure; less is better", "kraft-node against Kafka", "ratio", "bound"
    for figure in figures:
        yield figure.name, figure.note, shown(figure.value), _bound(figure)


def _bounds(figures: Sequence[Figure]) -> Iterator[_Row]:
    yield "figure", "measured", "bound"
    for figure in figures:
        yield figure.name, _amount(figure), _bound(figure)


def _comparisons(figures: Sequence[Figure]) -> Iterator[_Row]:
    """A row for each figure of the SDK, with the ratios that follow that figure as columns."""
    libraries = list(dict.fromkeys(figure.beside for figure in figures if figure.beside))
    yield "work", "SDK", *(f"times as fast as {library}" for library in libraries)
    rows: list[tuple[str, dict[str, str]]] = []
    for figure in figures:
        if not figure.beside:
            rows.append((figure.name, {}))
        amount = shown(figure.value) if figure.beside else _amount(figure)
        rows[-1][1][figure.beside] = amount if figure.bound is None else f"{amount} ({_bound(figure)})"
    for name, cells in rows:
        yield name, *(cells.get(column, "") for column in ("", *libraries))


def _amount(figure: Figure) -> str:
    return f"{shown(figure.value)} {figure.unit}".rstrip()


def _bound(figure: Figure) -> str:
    if figure.bound is None:
        return ""
    limit = f"{'≥' if figure.at_least else '≤'} {shown(figure.bound)}"
    return f"{limit}, **missed**" if figure.verdict == "missed" else limit
