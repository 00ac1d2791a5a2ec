"""The cluster at a glance: symptoms, traffic, brokers, busy topics, large lags, and elections."""

from collections import Counter
from collections.abc import Sequence
from heapq import nlargest
from typing import Final

from textual.strip import Strip

from cli.commands.backups.age import ENDED_CELL, age_cell
from cli.commands.cluster.cluster import HEALTH_COLOURS
from cli.terminal.tables import Styled, bound, count, ids, size
from cli.top.drawing.charts import chart
from cli.top.drawing.columns import Column, table_lines
from cli.top.drawing.lines import BLANK, beside, line, paragraph
from cli.top.views.base import Navigator, TextView, facts
from cli.top.views.groups import lag_columns
from cli.top.views.nodes import EVENT_COLUMNS, node_columns, quorum_facts
from cli.top.views.topics import current_rate, rate_columns
from kraft.admin.operations.cluster.overview import LaggingPartition, NodeOverview, node_state_text
from kraft.admin.operations.watching.watcher import ClusterView

_GUTTER: Final = 3
_ALWAYS_LISTED: Final = 8
"""Brokers that are listed even if the other sections then need scrolling."""
_LAGGING: Final[Sequence[Column[LaggingPartition]]] = (
    Column("PARTITION", lambda partition: f"{partition.topic}-{partition.partition}"),
    Column(
        "STATE",
        lambda partition: Styled(partition.state, "red" if partition.state == "offline" else "yellow"),
    ),
    Column("REPLICAS", lambda partition: ids(partition.replicas)),
    Column("DOWN", lambda partition: ids(partition.down, "red") if partition.down else None),
    Column(
        "LAGGING",
        lambda partition: (
            ",".join(str(node) for node in partition.lagging if node not in partition.down) or None
        ),
    ),
)


class DashboardView(TextView):
    """The start view. A taller terminal gets a taller chart and longer lists."""

    def __init__(self, navigator: Navigator) -> None:
        super().__init__(navigator, "cluster")

    def draw(self, width: int, height: int) -> list[Strip]:
        """The sections that have content, the most urgent first."""
        cluster = self.navigator.cluster
        if cluster is None:
            return paragraph("Loading…", width, "dim")
        overview = cluster.overview
        rows = max(3, height // 6)
        self.gaps = () if overview.symptoms else (*overview.gaps, *overview.hidden, *cluster.gaps)
        sections = (
            [
                part
                for symptom in overview.symptoms
                for part in paragraph(symptom.text, width, HEALTH_COLOURS[symptom.health])
            ],
            _traffic(cluster, width, rows),
            self._brokers(cluster, width, rows) + quorum_facts(cluster, width) + _backup(cluster, width),
            self._rankings(width, rows),
            table_lines(EVENT_COLUMNS, cluster.events[::-1][: 2 * rows], width),
            table_lines(_LAGGING, overview.lagging[: 4 * rows], width),
        )
        self.pane.content = [strip for section in sections if section for strip in (BLANK, *section)][1:]
        return super().draw(width, height)

    def _brokers(self, cluster: ClusterView, width: int, rows: int) -> list[Strip]:
        """All brokers, or of many brokers the ailing and the busiest ones."""
        brokers = cluster.overview.brokers
        columns = node_columns(self.navigator)
        if len(brokers) <= max(_ALWAYS_LISTED, 2 * rows):
            return table_lines(columns, brokers, width)

        def urgency(node: NodeOverview) -> tuple[bool, float, int]:
            point = cluster.broker_rates.get(node.node_id)
            return node_state_text(node) != "up", point.records_per_second if point else 0, node.leaders

        ranked = sorted(brokers, key=urgency, reverse=True)
        states = Counter(map(node_state_text, ranked[rows:]))
        rest = ", ".join(f"{number} {state}" for state, number in states.items())
        more = paragraph(f"and {len(ranked) - rows} more brokers under nodes: {rest}", width, "dim")
        return table_lines(columns, ranked[:rows], width) + more

    def _rankings(self, width: int, rows: int) -> list[Strip]:
        watcher = self.navigator.watcher
        half = (width - _GUTTER) // 2
        own = (topic for topic in watcher.topics.topics if not topic.internal)
        topics = nlargest(rows, own, key=lambda topic: current_rate(watcher.traffic, topic) or 0)
        groups = nlargest(
            rows, watcher.groups.groups, key=lambda group: (group.stuck > 0, bool(group.note), group.lag or 0)
        )
        return beside(
            table_lines(
                [Column("BUSIEST TOPICS", lambda topic: topic.name), *rate_columns(watcher.traffic)],
                topics,
                half,
            ),
            table_lines(
                [Column("GROUPS BEHIND", lambda group: group.group_id), *lag_columns(watcher.traffic)],
                groups,
                half,
            ),
            half + _GUTTER,
        )


def _backup(cluster: ClusterView, width: int) -> list[Strip]:
    if cluster.overview.backup_ended:
        return facts({"backup": ENDED_CELL}, width)
    backup = cluster.overview.backup
    return facts({"backup": age_cell(backup), "in the bucket": size(backup.size)}, width) if backup else []


def _traffic(cluster: ClusterView, width: int, height: int) -> list[Strip]:
    records = count(None)
    volume = records
    if cluster.rates and (latest := cluster.rates[-1]).time_ms == cluster.measured_ms and not cluster.error:
        records = bound(">=", count(latest.records_per_second), latest.lacks_records)
        volume = bound(">=", size(latest.bytes_per_second), latest.lacks_bytes)
    title = line(Styled("WRITES  ", "bold"), records, " records/s  ", volume, "/s")
    return [title, *chart([point.records_per_second for point in cluster.rates], width, height, "cyan")]
