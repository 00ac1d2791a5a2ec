"""Renders topics and partitions as lines."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from rich.text import Text

from cli.output import counted
from cli.tables import table
from kraft.client.cluster import Partition, Topic


def topic_lines(topic: Topic, configs: Mapping[str, str]) -> list[Text]:
    """A topic's configuration overrides, then a row for each partition."""
    return [
        Text.assemble((topic.name, "bold"), f"  {counted(len(topic.partitions), 'partition')}"),
        *(Text(f"  {name}={value}") for name, value in sorted(configs.items())),
        *partition_table((topic.name, each) for each in topic.partitions),
    ]


def partition_table(partitions: Iterable[tuple[str, Partition]]) -> list[Text]:
    """A row for each (topic, partition)."""
    rows = (
        (
            topic,
            partition.index,
            Text("none", "bold red") if partition.leader < 0 else partition.leader,
            partition.leader_epoch,
            _ids(partition.replicas),
            Text(_ids(partition.isr), "yellow" if len(partition.isr) < len(partition.replicas) else ""),
        )
        for topic, partition in partitions
    )
    return table(("topic", "partition", "leader", "epoch", "replicas", "in sync"), rows)


def _ids(node_ids: Iterable[int]) -> str:
    return ",".join(map(str, node_ids)) or "none"
