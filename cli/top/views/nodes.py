"""The brokers and controllers, and the elections among them."""

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from textual.strip import Strip

from cli.commands.cluster.cluster import node_state_cell
from cli.terminal.tables import Styled
from cli.top.drawing.columns import Column, digits, numbers
from cli.top.drawing.lines import paragraph
from cli.top.views.base import KeyAction, Navigator, TableView, brief_time, draft, facts
from cli.top.views.configs import ConfigsView
from kraft.admin.operations.cluster.overview import NodeOverview
from kraft.admin.operations.configs.reading import ConfigScope
from kraft.admin.operations.watching.timeline import ClusterEvent
from kraft.admin.operations.watching.watcher import ClusterView

EVENT_COLUMNS: Final[Sequence[Column[ClusterEvent]]] = (
    Column("TIME", lambda event: brief_time(event.time_ms), lambda event: event.time_ms),
    Column("EVENT", lambda event: Styled(event.text, "red" if event.is_loss else "")),
    Column(
        "PARTITIONS",
        lambda event: Styled(
            " ".join(f"{partition.topic}-{partition.partition}" for partition in event.partitions), "dim"
        ),
        optional=True,
    ),
)


def node_columns(navigator: Navigator) -> list[Column[NodeOverview]]:
    """The columns of a table of nodes. A dedicated controller has no numbers."""

    def rate(node: NodeOverview) -> float | None:
        point = navigator.watcher.traffic.broker_rates.get(node.node_id)
        return point.records_per_second if point else None

    def partitions(title: str, number: Callable[[NodeOverview], int]) -> Column[NodeOverview]:
        def known_number(node: NodeOverview) -> int | None:
            are_listed = navigator.cluster is not None and navigator.cluster.overview.partitions is not None
            return number(node) if are_listed and "broker" in node.roles else None

        return numbers(title, known_number)

    return [
        digits("NODE", lambda row: row.node_id),
        Column("ROLES", _roles),
        Column("STATE", lambda row: node_state_cell(row, "green")),
        partitions("LEADS", lambda row: row.leaders),
        partitions("REPLICAS", lambda row: row.replicas),
        partitions("IN SYNC", lambda row: row.in_sync),
        numbers("IN/S", rate, optional=True),
        Column("ADDRESS", lambda row: row.address, optional=True),
        Column("RACK", lambda row: row.rack, optional=True),
    ]


def _roles(node: NodeOverview) -> str:
    roles = ("learner" if role == "controller" and node.learner else role for role in node.roles)
    return "+".join(roles) + ("*" if node.active_controller else "")


def quorum_facts(cluster: ClusterView | None, width: int) -> list[Strip]:
    """The active controller, and the number of controllers that may fail."""
    quorum = cluster.overview.quorum if cluster else None
    if quorum is None:
        return facts({"active controller": Styled("unknown", "yellow")}, width)
    running = sum(voter.state != "down" for voter in quorum.voters)
    return facts(
        {
            "active controller": quorum.leader_id,
            "epoch": quorum.epoch,
            "voters up": f"{running}/{len(quorum.voters)}",
            "metadata offset": quorum.high_watermark,
        },
        width,
    )


class NodesView(TableView[NodeOverview]):
    """All nodes. A star marks the active controller."""

    def __init__(self, navigator: Navigator) -> None:
        columns = node_columns(navigator)
        columns.append(digits("MACHINE", lambda node: node.machine, optional=True))
        super().__init__(navigator, "nodes", columns, lambda node: node.node_id)

    def items(self) -> Sequence[NodeOverview] | None:
        """The watcher's nodes."""
        return self.navigator.cluster.overview.nodes if self.navigator.cluster else None

    def summary(self, width: int) -> list[Strip]:
        """The quorum."""
        return quorum_facts(self.navigator.cluster, width)

    def actions(self) -> Iterator[KeyAction]:
        """Inspect or drain a broker."""
        go = self.navigator
        node = self.pane.selected
        if node and "broker" in node.roles:
            name = str(node.node_id)
            yield KeyAction("enter", "configs", lambda: go.push(ConfigsView(go, ConfigScope.BROKER, name)))
            yield KeyAction("l", "log dirs", lambda: go.run(draft(f"log-dirs --broker {name}")))
            drain = draft(f"reassign plan --drain {name}")
            yield KeyAction(
                "D",
                "drain",
                lambda: go.propose(drain, "Add --throttle 50MB to limit the copying. A preview comes first."),
            )
        yield KeyAction("v", "voters", lambda: go.run(draft("quorum")))
        yield _elect_action(go)


class ElectionsView(TableView[ClusterEvent]):
    """The elections and the changes of nodes since `kraft top` has started, newest first."""

    empty = "No election since kraft top started. Elections appear here as they happen."

    def __init__(self, navigator: Navigator) -> None:
        super().__init__(navigator, "elections", EVENT_COLUMNS, lambda event: event)
        self.pane.follows_top = True

    def items(self) -> Sequence[ClusterEvent] | None:
        """The watcher's events."""
        return self.navigator.cluster.events[::-1] if self.navigator.cluster else None

    def summary(self, width: int) -> list[Strip]:
        """The quorum."""
        return quorum_facts(self.navigator.cluster, width)

    def details(self, event: ClusterEvent, width: int) -> list[Strip]:
        """The partitions with their new leader epochs."""
        named = ", ".join(
            f"{partition.topic}-{partition.partition} (epoch {partition.epoch})"
            for partition in event.partitions
        )
        others = event.count - len(event.partitions)
        return paragraph(f"{named}, and {others:,} more" if named and others else named, width)

    def actions(self) -> Iterator[KeyAction]:
        """Elect leaders."""
        yield _elect_action(self.navigator)


def _elect_action(go: Navigator) -> KeyAction:
    advice = "Returns partitions to their preferred leaders. A preview comes first."
    return KeyAction("e", "elect", lambda: go.propose(draft("elect"), advice))
