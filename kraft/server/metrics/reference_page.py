"""Renders `docs/metrics.md` from the catalogue; a test compares the two."""

import inspect
import sys

from kraft.server.metrics.catalogue import SECTIONS, metrics_of
from kraft.server.metrics.naming import MetricNames, MetricSpec

_INTRODUCTION = """\
# Metrics

<!-- Written by `python -m kraft.server.metrics.reference_page`; do not edit. -->

All metrics of `/metrics`. [monitoring.md](admin/monitoring.md) explains scraping, scopes and the metrics that
clients push. The last column gives the name with `metrics.names=confluent`, where that name differs.
"""
_TABLE_HEAD = "| name | type | meaning | `confluent` |\n| --- | --- | --- | --- |\n"


def render() -> str:
    """The page as Markdown."""
    parts = [_INTRODUCTION]
    for section in SECTIONS:
        title, _, text = inspect.cleandoc(section.__doc__ or "").partition(".\n\n")
        parts.append(f"\n## {title}\n\n{text.strip()}\n\n{_TABLE_HEAD}")
        parts += map(_row, metrics_of(section).values())
    return "".join(parts)


def _row(metric: MetricSpec) -> str:
    others = metric.spellings("confluent")
    other = "" if others == (metric.strimzi,) else " and ".join(map(_series, others))
    return f"| {_series(metric.strimzi)} | {metric.strimzi.type} | {metric.doc} | {other} |\n"


def _series(spelling: MetricNames) -> str:
    return f"`{spelling.name}{{{', '.join(spelling.labels)}}}`" if spelling.labels else f"`{spelling.name}`"


if __name__ == "__main__":
    sys.stdout.write(render())
