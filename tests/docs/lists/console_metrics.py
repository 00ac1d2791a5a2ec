"""The metrics of `kraft console`, with the help texts that its scrapes have."""

from kraft.admin.console.exporter import COUNTERS, GAUGES
from tests.docs.lists.markdown import generated_page, table

_INTRODUCTION = """\
`kraft console` serves these metrics for [any Kafka cluster](monitoring.md#monitor-any-kafka). Nodes have
[their own metrics](../metrics.md)."""


def page() -> str:
    rows = (
        (f"`{name}`", kind, meaning)
        for kind, metrics in (("gauge", GAUGES), ("counter", COUNTERS))
        for name, meaning in metrics.items()
    )
    parts = [_INTRODUCTION, table(("name", "type", "meaning"), rows)]
    return generated_page("Metrics of the console", "the console's exporter", parts)
