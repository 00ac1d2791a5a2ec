"""The topics, and the partitions of one topic."""

from collections.abc import Iterator, Sequence
from typing import Final

from textual.strip import Strip

from cli.commands.topics.topic_views import health_cell, records_cell, size_cell
from cli.terminal.tables import Cell, Styled, ids, size
from cli.top.drawing.charts import trend
from cli.top.drawing.columns import Column, digits, numbers
from cli.top.views.base import KeyAction, Navigator, TableView, draft, facts
from cli.top.views.configs import ConfigsView
from cli.top.views.groups import GroupsView
from cli.top.views.messages import MessagesView
from kraft.admin.operations.configs.reading import ConfigScope
from kraft.admin.operations.topics.listing import PartitionDetail, TopicSummary, describe_topic, records_text
from kraft.admin.operations.watching.traffic import TrafficSeries

_PARTITIONS: Final[Sequence[Column[PartitionDetail]]] = (
    digits("PARTITION", lambda partition: partition.partition),
    Column(
        "LEADER",
        lambda partition: Styled("none", "bold red") if partition.leader is None else partition.leader,
        lambda partition: partition.leader,
    ),
    digits("EPOCH", lambda partition: partition.leader_epoch, optional=True),
    Column("REPLICAS", lambda partition: ids(partition.replicas)),
    Column(
        "IN SYNC",
        lambda partition: ids(
            partition.isr, "yellow" if len(partition.isr) < len(partition.replicas) else ""
        ),
    ),
    digits("START", lambda partition: partition.start_offset, optional=True),
    digits("END", lambda partition: partition.end_offset),
    numbers("SIZE", lambda partition: partition.size, size),
    numbers("IN/S", lambda partition: partition.rate, optional=True),
)
_IN_BUCKET: Final[Column[TopicSummary]] = numbers("BUCKET", lambda topic: topic.bucket_size, size)
_TRUNCATE_ADVICE: Final = "All records, or add --before '7d ago' or --before-offset N. A preview comes first."


def current_rate(traffic: TrafficSeries, topic: TopicSummary) -> float | None:
    """The records a second between the last two measurements; None if a partition was not measured."""
    points = traffic.topic_rates.get(topic.name)
    if not points:
        return topic.rate
    is_whole = points[-1].time_ms == traffic.measured_ms and not points[-1].lacks_records
    return points[-1].records_per_second if is_whole else None


def rate_columns(traffic: TrafficSeries) -> list[Column[TopicSummary]]:
    """A topic's current rate, and a chart of its earlier rates."""

    def chart(topic: TopicSummary) -> Styled:
        return trend([point.records_per_second for point in traffic.topic_rates.get(topic.name, ())], "cyan")

    return [numbers("IN/S", lambda row: current_rate(traffic, row)), Column("TREND", chart, optional=True)]


class TopicsView(TableView[TopicSummary]):
    """All topics. Internal topics come last."""

    empty = "No topics. Press n to create a topic."

    def __init__(self, navigator: Navigator) -> None:
        columns: list[Column[TopicSummary]] = [
            Column("TOPIC", lambda topic: Styled(topic.name, "dim" if topic.internal else "")),
            numbers("PARTS", lambda topic: topic.partitions),
            numbers("RF", lambda topic: topic.replication_factor, optional=True),
            Column(
                "RECORDS",
                lambda topic: records_cell(topic.records),
                lambda topic: topic.records,
                optional=True,
            ),
            Column("SIZE", size_cell, lambda topic: topic.size),
            *rate_columns(navigator.watcher.traffic),
            Column("HEALTH", health_cell),
            Column("CLEANUP", lambda topic: topic.cleanup_policy, optional=True),
        ]
        super().__init__(navigator, "topics", columns, lambda topic: topic.name)
        self._listed: Sequence[TopicSummary] | None = None

    def items(self) -> Sequence[TopicSummary] | None:
        """The watcher's topics."""
        listed = self.navigator.watcher.topics
        if self.navigator.cluster and listed.topics is not self._listed:
            self._listed = listed.topics
            self.gaps = listed.gaps
            self.loaded = sorted(listed.topics, key=lambda topic: topic.internal)
            if any(topic.bucket_size is not None for topic in listed.topics):
                self.pane.add_column(_IN_BUCKET, after="SIZE")
        return self.loaded

    def actions(self) -> Iterator[KeyAction]:
        """Open, create, change and delete."""
        go = self.navigator
        if topic := self.pane.selected:
            name = topic.name
            yield KeyAction("enter", "messages", lambda: go.push(MessagesView(go, name)))
            yield KeyAction("d", "describe", lambda: go.push(PartitionsView(go, name)))
            yield from _topic_actions(go, name)
        if topic and not topic.internal:
            yield KeyAction(
                "T", "truncate", lambda: go.propose(draft("topics truncate", name), _TRUNCATE_ADVICE)
            )
            loss = f"Deletes the topic with {records_text(topic.records)}."
            yield KeyAction("ctrl+d", "delete", lambda: go.confirm(draft("topics delete", name), loss))
        advice = "NAME [--partitions 6] [--replication-factor 3] [--config KEY=VALUE]"
        yield KeyAction("n", "new", lambda: go.propose(draft("topics create"), advice))


class PartitionsView(TableView[PartitionDetail]):
    """A topic's totals, own configs and partitions."""

    interval = 2.0

    def __init__(self, navigator: Navigator, topic: str) -> None:
        super().__init__(navigator, f"topic {topic}", _PARTITIONS, lambda partition: partition.partition)
        self._topic = topic
        self._totals: dict[str, Cell] = {}

    async def load(self) -> None:
        """Describe the topic."""
        topic = await describe_topic(self.navigator.target, self._topic)
        self.loaded = topic.partitions
        self.gaps = topic.gaps
        self._totals = {
            "health": health_cell(topic.summary),
            "mirror": topic.mirror and f"{topic.mirror} (read-only)",
            "records": records_cell(topic.summary.records),
            "size": size_cell(topic.summary),
            "on all disks": size(topic.summary.disk_size),
            "in the bucket": None if topic.summary.bucket_size is None else size(topic.summary.bucket_size),
            **topic.configs,
        }

    def summary(self, width: int) -> list[Strip]:
        """The totals and configs."""
        return facts(self._totals, width)

    def actions(self) -> Iterator[KeyAction]:
        """Open or truncate a partition; change the topic."""
        go = self.navigator
        name = self._topic
        if selected := self.pane.selected:
            index = selected.partition
            yield KeyAction(
                "enter", "messages", lambda: go.push(MessagesView(go, name, f"partition={index}"))
            )
            yield from _topic_actions(go, name)
            truncate = draft("topics truncate", name, flags=f"--partition {index} ")
            yield KeyAction("T", "truncate", lambda: go.propose(truncate, _TRUNCATE_ADVICE))


def _topic_actions(go: Navigator, name: str) -> Iterator[KeyAction]:
    yield KeyAction("c", "configs", lambda: go.push(ConfigsView(go, ConfigScope.TOPIC, name)))
    yield KeyAction("l", "lag", lambda: go.push(GroupsView(go, name)))
    advice = "--partitions N, --config KEY=VALUE or --unset KEY"
    yield KeyAction("e", "edit", lambda: go.propose(draft("topics alter", name), advice))
