"""The names that the JMX exporter has served for Apache Kafka after the load. `dashboards.py` renews them."""

from collections.abc import Mapping
from typing import NamedTuple

from kraft.server.metrics.catalogue import SECTIONS, ClusterMetrics, GroupMetrics, metrics_of
from tests.metrics.oracle.scrapes import HERE, Series

NAMES = HERE / "recorded_names.txt"
OF_JMX = [
    metric
    for section in SECTIONS
    if section not in (ClusterMetrics, GroupMetrics)
    for metric in metrics_of(section).values()
    if metric.strimzi.name.startswith("kafka_")
]


class RecordedName(NamedTuple):
    """A metric of Kafka under one project's rules, and whether that project's panels or alerts query it."""

    source: str
    name: str
    labels: frozenset[str]
    is_queried: bool


def recorded_names() -> list[RecordedName]:
    rows = [line.split() for line in NAMES.read_text(encoding="utf-8").splitlines() if line[0] != "#"]
    return [
        RecordedName(source, name, frozenset(labels), use == "queried") for source, use, name, *labels in rows
    ]


def write(version: str, scrapes: Mapping[str, Series], queried: Mapping[str, set[str]]) -> None:
    """Record the names that a dashboard queries or that the catalogue has."""
    known = {it.name for each in OF_JMX for it in (each.strimzi, *each.spellings("confluent"))}
    head = f"# Apache Kafka {version}. Written by `python -m tests.metrics.oracle.dashboards`; do not edit.\n"
    lines = []
    for source, series in scrapes.items():
        for name in sorted(series.keys() & (known | queried[source])):
            labels = sorted({label for each in series[name] for label, _ in each})
            lines.append(" ".join([source, "queried" if name in queried[source] else "-", name, *labels]))
    NAMES.write_text(head + "\n".join(lines) + "\n", encoding="utf-8")
