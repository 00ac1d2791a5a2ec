"""The queues, and the tasks of one queue."""

import shlex
from collections.abc import Iterator, Sequence
from typing import Final

from textual.strip import Strip

from cli.commands.clients.queue_views import (
    dead_letters_cell,
    depth_cell,
    oldest_cell,
    queue_note,
    sum_cell,
    totals,
)
from cli.terminal.tables import Cell, Styled, age
from cli.top.drawing.charts import chart, trend
from cli.top.drawing.columns import Column, digits, numbers
from cli.top.views.base import KeyAction, Navigator, TableView, draft, facts
from cli.top.views.groups import MembersView
from cli.top.views.messages import MessagesView
from kraft.admin.operations.name_patterns import literal
from kraft.admin.operations.queues.dead_letters import GROUP_HEADER
from kraft.admin.operations.queues.figures import QueueDetails, QueuePartition

_PARTITIONS: Final[Sequence[Column[QueuePartition]]] = (
    Column("TOPIC", lambda partition: partition.topic),
    digits("PARTITION", lambda partition: partition.partition),
    digits("START", lambda partition: partition.start_offset),
    numbers("DEPTH", lambda partition: partition.depth),
    Column("OLDEST", lambda partition: age(partition.oldest_ms), lambda partition: partition.oldest_ms),
    numbers("IN FLIGHT", lambda partition: partition.in_flight),
    Column("NOTE", lambda partition: Styled("stuck" if partition.stuck else "", "bold red")),
    numbers("REDELIVERED", lambda partition: partition.redeliveries, optional=True),
    numbers("WORKERS", lambda partition: partition.workers, optional=True),
)
_SETTINGS_ADVICE: Final = "--lock 45s, --deliveries 5, --backoff 1s, --dead-letters TOPIC"
_CHART_HEIGHT: Final = 3


class QueuesView(TableView[QueueDetails]):
    """All queues."""

    empty = "No queues. A queue is a share group; n creates one."

    def __init__(self, navigator: Navigator) -> None:
        columns: list[Column[QueueDetails]] = [
            Column("QUEUE", lambda queue: queue.name),
            numbers("WORKERS", lambda queue: queue.workers),
            Column("DEPTH", depth_cell, lambda queue: queue.depth),
            Column("OLDEST", oldest_cell, lambda queue: queue.oldest_ms),
            Column(
                "IN FLIGHT",
                lambda queue: sum_cell(queue, queue.in_flight),
                lambda queue: queue.in_flight,
                optional=True,
            ),
            Column(
                "REDELIVERED",
                lambda queue: sum_cell(queue, queue.redeliveries),
                lambda queue: queue.redeliveries,
                optional=True,
            ),
            Column(
                "DEAD",
                dead_letters_cell,
                lambda queue: queue.dead_letters.count if queue.dead_letters else None,
            ),
            Column("NOTE", _mark),
            Column("TREND", lambda queue: trend(_depths(navigator, queue.name), "yellow"), optional=True),
        ]
        super().__init__(navigator, "queues", columns, lambda queue: queue.name)

    def items(self) -> Sequence[QueueDetails] | None:
        """The watcher's queues."""
        cluster = self.navigator.cluster
        listed = self.navigator.watcher.queues
        if cluster is None or cluster.measured_ms is None:
            self.gaps = cluster.gaps if cluster else ()
            return None
        self.gaps = listed.gaps
        return listed.queues

    def details(self, queue: QueueDetails, width: int) -> list[Strip]:
        """The topics, and the whole note."""
        marks = {label: cell for label, cell in totals(queue).items() if label in ("note", "problem")}
        return facts({"topics": ",".join(queue.topics) or None, **marks}, width)

    def actions(self) -> Iterator[KeyAction]:
        """Open, change and create."""
        go = self.navigator
        if queue := self.pane.selected:
            name = queue.name
            yield KeyAction("enter", "partitions", lambda: go.push(QueueView(go, name)))
            yield from _actions(go, queue)
            loss = "Deletes the queue with its unfinished tasks."
            yield KeyAction(
                "ctrl+d", "delete", lambda: go.confirm(draft("queues delete", literal(name)), loss)
            )
        yield KeyAction("n", "new", lambda: go.propose(draft("queues create"), "NAME --topic TOPIC"))


class QueueView(TableView[QueuePartition]):
    """A queue's depth over time, and its tasks in each partition."""

    interval = 2.0
    empty = "The queue has no partitions."

    def __init__(self, navigator: Navigator, name: str) -> None:
        super().__init__(
            navigator, f"queue {name}", _PARTITIONS, lambda partition: (partition.topic, partition.partition)
        )
        self._name = name
        self._queue: QueueDetails | None = None

    async def load(self) -> None:
        """Describe the queue."""
        queue = await self.navigator.watcher.describe_queue(self._name)
        self._queue = queue
        self.loaded = queue.partitions
        self.gaps = queue.gaps

    def summary(self, width: int) -> list[Strip]:
        """The totals, and the chart of the depth."""
        if self._queue is None:
            return []
        depths = _depths(self.navigator, self._name)
        return facts(totals(self._queue), width) + (
            chart(depths, width, _CHART_HEIGHT, "yellow") if depths else []
        )

    def actions(self) -> Iterator[KeyAction]:
        """Show the oldest tasks, and change the queue."""
        go = self.navigator
        if row := self.pane.selected:
            topic = row.topic
            oldest = f"partition={row.partition} from={row.start_offset or 'beginning'}"
            yield KeyAction("enter", "oldest tasks", lambda: go.push(MessagesView(go, topic, oldest)))
        if self._queue is not None:
            yield from _actions(go, self._queue)


def _mark(queue: QueueDetails) -> Cell:
    """The worst mark in a word or two; the details have the whole note."""
    word = "blocked" if queue.dead_letters and queue.dead_letters.problem else queue.note.partition(",")[0]
    note = queue_note(queue)
    return note._replace(text=word) if note else ""


def _depths(go: Navigator, name: str) -> list[int]:
    return [point.lag for point in go.watcher.traffic.group_lags.get(name, ())]


def _actions(go: Navigator, queue: QueueDetails) -> Iterator[KeyAction]:
    name = literal(queue.name)
    yield KeyAction("w", "workers", lambda: go.push(MembersView(go, queue.name)))
    if (dlq := queue.dead_letters) is not None:
        topic = dlq.name
        own = shlex.quote(f"header={GROUP_HEADER}={queue.name}") * dlq.is_shared
        yield KeyAction("d", "dead letters", lambda: go.push(MessagesView(go, topic, own)))
        yield KeyAction("r", "replay", lambda: go.run(draft("queues replay", name)))
    yield KeyAction("e", "edit", lambda: go.propose(draft("queues alter", name), _SETTINGS_ADVICE))
    yield KeyAction("P", "purge", lambda: go.run(draft("queues purge", name)))
