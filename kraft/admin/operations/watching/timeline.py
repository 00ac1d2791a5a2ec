"""Derives elections and changes of nodes from successive surveys."""

from collections import deque
from collections.abc import Iterator, Sequence
from typing import Final, Literal

import msgspec

from kraft.admin.operations.cluster.overview import ClusterOverview
from kraft.admin.operations.cluster.quorum import QuorumOverview
from kraft.admin.operations.cluster.survey import Survey, Unknown
from kraft.admin.operations.safe_text import counted
from kraft.client.cluster import CachedTopic, Partition

MAX_EVENTS: Final = 200
MAX_NAMED: Final = 20
"""The maximum number of partitions that one event names."""


class ElectedPartition(msgspec.Struct, frozen=True):
    """A partition and its leader epoch after an election."""

    topic: str
    partition: int
    epoch: int


class ClusterEvent(msgspec.Struct, frozen=True):
    """A change, with the time at which it was noticed. A leader of -1 is no leader.

    - `node`: `node_id` has changed its state.
    - `controller`: `node_id` is the active controller after `previous`.
    - `leader`: `node_id` leads `count` partitions after `previous`. `partitions` has the first of them.
    """

    time_ms: int
    kind: Literal["node", "controller", "leader"]
    text: str
    is_loss: bool
    node_id: int
    previous: int | None = None
    count: int = 1
    partitions: tuple[ElectedPartition, ...] = ()


class Timeline:
    """Keeps the latest MAX_EVENTS events, oldest first. The first survey gives no event."""

    def __init__(self) -> None:
        self.events: deque[ClusterEvent] = deque(maxlen=MAX_EVENTS)
        self._overview: ClusterOverview | None = None
        self._quorum: QuorumOverview | None = None
        self._lacks_quorum = False
        self._states: dict[int, str] = {}
        self._leaders: dict[tuple[str, bytes], Sequence[Partition]] = {}

    def take(self, survey: Survey, overview: ClusterOverview, now_ms: int) -> None:
        """Add the changes since the previous survey."""
        events = [*self._of_nodes(overview, now_ms), *self._of_quorum(survey, overview.quorum, now_ms)]
        if not isinstance(survey.topics, Unknown):
            events += self._of_leaders(survey.topics, now_ms)
        if self._overview is not None:
            self.events.extend(events)
        self._overview = overview

    def _of_nodes(self, overview: ClusterOverview, now_ms: int) -> Iterator[ClusterEvent]:
        for node in overview.nodes:
            if self._states.get(node.node_id) != node.state:
                self._states[node.node_id] = node.state
                text = f"{node.roles[0]} {node.node_id} is {node.state}"
                yield ClusterEvent(now_ms, "node", text, node.state != "up", node.node_id)
        present = {node.node_id for node in overview.nodes}
        if self._overview:
            for node in self._overview.brokers:
                if node.node_id not in present:
                    del self._states[node.node_id]
                    yield ClusterEvent(now_ms, "node", f"broker {node.node_id} has left", True, node.node_id)

    def _of_quorum(
        self, survey: Survey, quorum: QuorumOverview | None, now_ms: int
    ) -> Iterator[ClusterEvent]:
        previous = -1 if self._quorum is None or self._lacks_quorum else self._quorum.leader_id
        if survey.lacks_quorum and not self._lacks_quorum:
            yield ClusterEvent(now_ms, "controller", "no controller is active", True, -1, previous)
        elif quorum and (self._quorum is None or self._lacks_quorum or quorum.epoch != self._quorum.epoch):
            text = f"controller {quorum.leader_id} is active in epoch {quorum.epoch}"
            yield ClusterEvent(now_ms, "controller", text, False, quorum.leader_id, previous)
        self._quorum = quorum or self._quorum
        self._lacks_quorum = survey.lacks_quorum

    def _of_leaders(self, topics: Sequence[CachedTopic], now_ms: int) -> list[ClusterEvent]:
        moves: dict[tuple[int, int], list[ElectedPartition]] = {}
        known = self._leaders
        self._leaders = {}
        for topic in topics:
            key = topic.name, topic.topic_id
            newest = list(topic.partitions)
            self._leaders[key] = newest
            for position, (old, new) in enumerate(zip(known.get(key, ()), topic.partitions, strict=False)):
                if new.leader_epoch < old.leader_epoch:
                    newest[position] = old  # the responding broker has older metadata
                elif new.leader != old.leader:
                    elected = ElectedPartition(topic.name, new.index, new.leader_epoch)
                    moves.setdefault((old.leader, new.leader), []).append(elected)
        return [leader_event(now_ms, *move, moves[move]) for move in sorted(moves)]


def leader_event(
    time_ms: int, previous: int, leader: int, partitions: Sequence[ElectedPartition], count: int = 0
) -> ClusterEvent:
    """The event of partitions that went from one leader to another. `count` includes unnamed partitions."""
    first = partitions[0]
    count = count or len(partitions)
    subject = f"{first.topic}-{first.partition}" if count == 1 else counted(count, "partition")
    if leader < 0:
        text = f"{subject} without a leader after losing broker {previous}"
    else:
        text = f"broker {leader} took over {subject}" + (f" from broker {previous}" if previous >= 0 else "")
    return ClusterEvent(
        time_ms=time_ms,
        kind="leader",
        text=text,
        is_loss=leader < 0,
        node_id=leader,
        previous=previous,
        count=count,
        partitions=tuple(partitions[:MAX_NAMED]),
    )
