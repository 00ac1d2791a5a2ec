"""Lists the reassignments in progress (KIP-455)."""

from collections.abc import Collection, Iterable

import msgspec
from msgspec.structs import replace

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.protocol.topics.list_partition_reassignments import (
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
)
from kraft.admin.operations.errors import check, denial
from kraft.admin.operations.requests import ask_controller, timeout_ms
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import PartitionKey, fetch_topics
from kraft.admin.operations.topics.sizes import replica_sizes


class PartitionMove(msgspec.Struct, frozen=True):
    """A change of a partition's replicas.

    `size` is the bytes of one replica, and `copied` the bytes of all new replicas. Without
    `is_size_known`, no present replica has reported its size, and both figures may be too small.
    """

    topic: str
    partition: int
    before: tuple[int, ...]
    after: tuple[int, ...]
    size: int = 0
    copied: int = 0
    is_size_known: bool = True

    @property
    def key(self) -> PartitionKey:
        """The topic and the partition."""
        return self.topic, self.partition

    @property
    def adding(self) -> list[int]:
        """The brokers that get a new replica."""
        return [broker for broker in self.after if broker not in self.before]

    @property
    def to_copy(self) -> int:
        """The bytes that the whole move copies."""
        return self.size * len(self.adding)


class MoveList(msgspec.Struct, frozen=True):
    """Moves, and the reasons for unknown sizes."""

    moves: tuple[PartitionMove, ...] = ()
    gaps: tuple[str, ...] = ()


async def ongoing_moves(target: Target, topics: Collection[str] = ()) -> list[PartitionMove]:
    """The moves of `topics` or of all topics, without sizes."""
    request = ListPartitionReassignmentsRequest(timeout_ms(target))
    response = await ask_controller(
        target,
        ApiKey.LIST_PARTITION_REASSIGNMENTS,
        request,
        ListPartitionReassignmentsResponse,
        codes=lambda got: [got.error_code],
    )
    if response.error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
        raise denial(ErrorCode.CLUSTER_AUTHORIZATION_FAILED, "DESCRIBE", "the reassignments are unknown")
    check(response.error_code, response.error_message)
    moves = (
        PartitionMove(
            topic.name,
            partition.partition_index,
            tuple(broker for broker in partition.replicas if broker not in partition.adding_replicas),
            tuple(broker for broker in partition.replicas if broker not in partition.removing_replicas),
        )
        for topic in response.topics
        if not topics or topic.name in topics
        for partition in topic.partitions
    )
    return sorted(moves, key=lambda move: move.key)


async def measure_moves(target: Target, moves: Collection[PartitionMove]) -> MoveList:
    """Add the current sizes."""
    if not moves:
        return MoveList()
    found = await replica_sizes(target, await fetch_topics(target, topics_of(moves)))

    def measured(move: PartitionMove) -> PartitionMove:
        sizes = found.sizes.get(move.key, {})
        return replace(
            move,
            size=max(sizes.values(), default=0),
            copied=sum(sizes.get(broker, 0) for broker in move.adding),
            is_size_known=any(broker in sizes for broker in move.before),
        )

    return MoveList(tuple(map(measured, moves)), found.gaps)


def topics_of(moves: Iterable[PartitionMove]) -> list[str]:
    """The sorted names of the moves' topics."""
    return sorted({move.topic for move in moves})
