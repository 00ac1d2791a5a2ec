"""The groups, and the lag and the members of one group."""

import shlex
from collections.abc import Iterator, Sequence
from typing import Final

from textual.strip import Strip

from cli.commands.clients.group_views import (
    lag_cell,
    lag_time_cell,
    members_cell,
    note_cell,
    partitions_cell,
    rate_fields,
    state_cell,
)
from cli.terminal.tables import Cell, Styled, age
from cli.top.drawing.charts import chart, trend
from cli.top.drawing.columns import Column, digits, numbers
from cli.top.views.base import KeyAction, Navigator, TableView, draft, facts
from cli.top.views.messages import MessagesView
from kraft.admin.operations.groups.listing import GroupDetails, PartitionLag, describe_group
from kraft.admin.operations.groups.members import GroupMember
from kraft.admin.operations.name_patterns import literal
from kraft.admin.operations.watching.traffic import TrafficSeries

_MEMBERS: Final[Sequence[Column[GroupMember]]] = (
    Column("CLIENT", lambda member: member.client_id),
    Column("HOST", lambda member: member.host),
    Column("PARTITIONS", lambda member: partitions_cell(member.assignment)),
    Column("INSTANCE", lambda member: member.instance_id, optional=True),
    Column("MEMBER", lambda member: member.member_id),
)
_RESET_ADVICE: Final = "beginning, end, an offset, or a time like '2h ago'. A preview comes first."
_CHART_HEIGHT: Final = 3


def lag_columns(traffic: TrafficSeries) -> list[Column[GroupDetails]]:
    """A group's lag in records and in time, its worst mark, and a chart of its earlier lags."""

    def lags(group: GroupDetails) -> Styled:
        return trend([point.lag for point in traffic.group_lags.get(group.group_id, ())], "yellow")

    return [
        Column("LAG", lag_cell, lambda row: row.lag),
        Column("TIME", lag_time_cell, lambda row: row.lag_ms),
        Column("NOTE", _mark),
        Column("TREND", lags, optional=True),
    ]


def _mark(group: GroupDetails) -> Cell:
    """One word for a list; the group's own view has the whole note."""
    if group.stuck:
        word = "stuck"
    elif any(partition.blocked_by for partition in group.offsets):
        word = "blocked"
    elif group.deleted:
        word = "missed"
    elif group.beyond_end:
        word = "ahead"
    else:
        return ""
    note = note_cell(group)
    return note._replace(text=word) if note else ""


class GroupsView(TableView[GroupDetails]):
    """All groups, or the groups that read `topic`."""

    empty = "No groups."

    def __init__(self, navigator: Navigator, topic: str | None = None) -> None:
        columns: list[Column[GroupDetails]] = [
            Column("GROUP", lambda group: group.group_id),
            Column("STATE", state_cell),
            Column("MEMBERS", members_cell, lambda group: len(group.members)),
            *lag_columns(navigator.watcher.traffic),
            Column("TOPICS", lambda group: ",".join(group.topics) or None, optional=True),
            Column("TYPE", lambda group: group.type, optional=True),
        ]
        super().__init__(
            navigator, f"groups of {topic}" if topic else "groups", columns, lambda group: group.group_id
        )
        self._topic = topic

    def items(self) -> Sequence[GroupDetails] | None:
        """The watcher's groups."""
        cluster = self.navigator.cluster
        listed = self.navigator.watcher.groups
        if cluster is None or cluster.measured_ms is None:
            self.gaps = cluster.gaps if cluster else ()
            return None
        self.gaps = listed.gaps
        return (
            [group for group in listed.groups if group.consumes(self._topic)]
            if self._topic
            else listed.groups
        )

    def details(self, group: GroupDetails, width: int) -> list[Strip]:
        """The rates, and the whole note."""
        return (
            facts({**rate_fields(group), "note": note_cell(group)}, width)
            if group.note or group.rates
            else []
        )

    def actions(self) -> Iterator[KeyAction]:
        """Open, reset and delete."""
        go = self.navigator
        if group := self.pane.selected:
            name = group.group_id
            yield KeyAction("enter", "partitions", lambda: go.push(LagView(go, name)))
            yield KeyAction("m", "members", lambda: go.push(MembersView(go, name)))
            yield KeyAction("r", "reset", lambda: _propose_reset(go, name, self._topic))
            loss = "Deletes the group with its offsets."
            deletion = draft("groups delete", literal(name))
            yield KeyAction("ctrl+d", "delete", lambda: go.confirm(deletion, loss))


class LagView(TableView[PartitionLag]):
    """A group's lag over time, and in each partition."""

    interval = 2.0
    empty = "The group has no offsets."

    def __init__(self, navigator: Navigator, group: str) -> None:
        columns: list[Column[PartitionLag]] = [
            Column("TOPIC", lambda partition: partition.topic),
            digits("PARTITION", lambda partition: partition.partition),
            digits("OFFSET", lambda partition: partition.committed),
            digits("START", lambda partition: partition.start, optional=True),
            digits("END", lambda partition: partition.end, optional=True),
            numbers("LAG", lambda partition: partition.lag),
            Column("TIME", lambda partition: age(partition.lag_ms), lambda partition: partition.lag_ms),
            Column("NOTE", lambda partition: note_cell(partition) or ""),
            Column("CONSUMER", self._consumers, optional=True),
        ]
        super().__init__(
            navigator, f"group {group}", columns, lambda partition: (partition.topic, partition.partition)
        )
        self._group = group
        self._clients: dict[str, str] = {}
        self._totals: dict[str, Cell] = {}

    async def load(self) -> None:
        """Describe the group."""
        group = await self.navigator.watcher.describe_group(self._group)
        self.loaded = group.offsets
        self.gaps = group.gaps
        self._clients = {member.member_id: member.instance_id or member.client_id for member in group.members}
        self._totals = {
            "state": state_cell(group),
            "lag": lag_cell(group),
            "lag time": lag_time_cell(group),
            **rate_fields(group),
            "note": note_cell(group),
            "members": members_cell(group),
            "type": group.type,
            "coordinator": group.coordinator,
            "assignor": group.assignor or None,
        }

    def summary(self, width: int) -> list[Strip]:
        """The totals, and the chart of the lag."""
        lags = [point.lag for point in self.navigator.watcher.traffic.group_lags.get(self._group, ())]
        return facts(self._totals, width) + (chart(lags, width, _CHART_HEIGHT, "yellow") if lags else [])

    def actions(self) -> Iterator[KeyAction]:
        """Show the unread records, and reset."""
        go = self.navigator
        name = self._group
        if row := self.pane.selected:
            topic = row.topic
            index = row.partition
            unread = f"partition={index} from={row.position or 'beginning'}"
            yield KeyAction("enter", "unread messages", lambda: go.push(MessagesView(go, topic, unread)))
            yield KeyAction("r", "reset group", lambda: _propose_reset(go, name, None))
            yield KeyAction("R", "reset partition", lambda: _propose_reset(go, name, f"{topic}:{index}"))
        yield KeyAction("m", "members", lambda: go.push(MembersView(go, name)))

    def _consumers(self, row: PartitionLag) -> Cell:
        return ",".join(self._clients.get(member_id, member_id) for member_id in row.member_ids) or None


class MembersView(TableView[GroupMember]):
    """A group's members with their partitions."""

    interval = 2.0
    empty = "The group has no members."

    def __init__(self, navigator: Navigator, group: str) -> None:
        super().__init__(navigator, f"members of {group}", _MEMBERS, lambda member: member.member_id)
        self._group = group

    async def load(self) -> None:
        """Describe the group."""
        group = await describe_group(self.navigator.target, self._group)
        self.loaded = group.members
        self.gaps = group.gaps

    def actions(self) -> Iterator[KeyAction]:
        """Remove a member."""
        if member := self.pane.selected:
            remove = draft("groups remove-member", self._group, member.member_id)
            yield KeyAction(
                "ctrl+d", "remove", lambda: self.navigator.confirm(remove, "The group is rebalancing.")
            )


def _propose_reset(go: Navigator, group: str, topic: str | None) -> None:
    scope = f"--topic {shlex.quote(topic)} " if topic else ""
    go.propose(draft("groups reset", group, flags=f"{scope}--to "), _RESET_ADVICE)
