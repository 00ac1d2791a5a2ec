"""Previews a reassignment, from a goal or from the wanted replicas."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence

import msgspec
from msgspec.structs import replace

from kraft.admin.operations.cluster.machines import shared_machines
from kraft.admin.operations.cluster.partitions import indexes_by_topic, named_or_all_topics, partitions_by_key
from kraft.admin.operations.configs.blocked_writes import (
    MIN_ISR,
    blocked_text,
    blocks_writes,
    present_minimums,
)
from kraft.admin.operations.errors import FailureKind, OperationError, invalid, stale_plan
from kraft.admin.operations.reassignment.placement import (
    Balance,
    PlacedPartition,
    PlacementGoal,
    place_replicas,
)
from kraft.admin.operations.reassignment.plan_files import ReplicaLists
from kraft.admin.operations.reassignment.status import (
    MoveList,
    PartitionMove,
    measure_moves,
    ongoing_moves,
    topics_of,
)
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import fetch_topics, require_topics, select_partitions
from kraft.client.cluster import CachedTopic, Partition


class BrokerShare(msgspec.Struct, frozen=True):
    """A broker's share of the planned topics. Each pair is the value before and after the plan."""

    broker: int
    rack: str | None
    replicas: tuple[int, int]
    preferred: tuple[int, int]
    size: tuple[int, int]


class ReassignmentPlan(msgspec.Struct, frozen=True):
    """The partitions that change, and the effect on each broker."""

    moves: tuple[PartitionMove, ...]
    brokers: tuple[BrokerShare, ...]
    warnings: tuple[str, ...]


async def plan_reassignment(
    target: Target, goal: PlacementGoal, topics: Sequence[str] = ()
) -> ReassignmentPlan:
    """Plan for `topics`, or for all topics. Other topics do not count towards a broker's load."""
    for move in await ongoing_moves(target, topics):
        raise _busy(move)
    current = await _unmoved(target, await named_or_all_topics(target, topics))
    racks = {broker.node_id: broker.rack for broker in target.cluster.brokers.values()}
    for broker in sorted(goal.drain.difference(racks, *(move.before for move in current.moves))):
        reason = f"broker {broker} is down or unknown, and has no replica to move"
        raise OperationError(FailureKind.NOT_FOUND, reason, "See `kraft brokers list`.")
    if goal.balance is Balance.SIZE and current.gaps:
        raise OperationError(FailureKind.UNAVAILABLE, current.gaps[0], "Plan --by count instead.")
    if goal.balance is Balance.RACK and (bare := [broker for broker, rack in racks.items() if not rack]):
        raise OperationError(
            FailureKind.CONFLICT, f"broker {min(bare)} has no rack", "Set broker.rack, and restart it."
        )
    partitions = [PlacedPartition(*move.key, move.before, move.size) for move in current.moves]
    placed = place_replicas(partitions, racks, goal, await shared_machines(target))
    moves = [replace(move, after=after) for move, after in zip(current.moves, placed, strict=True)]
    return await _plan(target, moves, current.gaps)


async def plan_replicas(target: Target, wanted: ReplicaLists) -> ReassignmentPlan:
    """Check wanted replicas against the cluster. A partition may be on its way to those replicas already."""
    indexes = indexes_by_topic(wanted)
    ongoing = {move.key: move for move in await ongoing_moves(target) if move.key in wanted}
    topics = await require_topics(target, indexes)
    for topic in topics:
        select_partitions(topic, indexes[topic.name])
    _check_machines(wanted, await shared_machines(target))
    for key, move in ongoing.items():
        if set(move.after) != set(wanted[key]):
            raise _busy(move)
    current = await _unmoved(target, topics)
    moves = [
        replace(move, before=ongoing.get(move.key, move).before, after=wanted.get(move.key, move.after))
        for move in current.moves
    ]
    for broker in sorted(
        {broker for move in moves for broker in move.adding} - target.cluster.brokers.keys()
    ):
        reason = f"the plan moves replicas to broker {broker}, which is down or unknown"
        raise OperationError(FailureKind.NOT_FOUND, reason, "See `kraft brokers list`.")
    return await _plan(target, moves, current.gaps)


def _check_machines(wanted: ReplicaLists, machines: Mapping[int, int]) -> None:
    if machines:
        for (topic, partition), replicas in wanted.items():
            for machine, count in Counter(machines.get(broker, broker) for broker in replicas).items():
                if count > 1:
                    reason = f"the plan puts {count} replicas of {topic}-{partition} on machine {machine}"
                    raise invalid(reason, "Choose one broker of each machine; see `kraft brokers list`.")


def _busy(move: PartitionMove) -> OperationError:
    reason = f"{move.topic}-{move.partition} is being reassigned"
    return OperationError(
        FailureKind.CONFLICT, reason, "Run `kraft reassign wait` or `kraft reassign cancel`."
    )


async def _unmoved(target: Target, topics: Iterable[CachedTopic]) -> MoveList:
    partitions = partitions_by_key(topics).items()
    return await measure_moves(
        target, [PartitionMove(*key, partition.replicas, partition.replicas) for key, partition in partitions]
    )


async def _plan(target: Target, partitions: Sequence[PartitionMove], gaps: Sequence[str]) -> ReassignmentPlan:
    moves = tuple(move for move in partitions if move.before != move.after)
    return ReassignmentPlan(moves, _shares(target, partitions), (*gaps, *await _risks(target, moves)))


def _stall(move: PartitionMove, now: Partition) -> str | None:
    """The reason why a move may not end."""
    if now.leader < 0:
        return "without a leader, which move only when a leader returns"
    if len(move.after) < len(move.before) and set(move.after).difference(now.isr, move.adding):
        return "that keep a replica which is out of sync, and may move only when that replica catches up"
    return None


async def _risks(target: Target, moves: Sequence[PartitionMove]) -> list[str]:
    current = partitions_by_key(await fetch_topics(target, topics_of(moves)))
    stalls = ((move.topic, _stall(move, current[move.key])) for move in moves if move.key in current)
    risks = [f"topic {name!r} has partitions {stall}" for name, stall in dict.fromkeys(stalls) if stall]
    minimums = await present_minimums(target, topics_of(moves))
    shrunk = {move.topic: len(move.after) for move in moves if len(move.after) < len(move.before)}
    risks += (
        f"topic {name!r} has {MIN_ISR}={minimums[name]}, and will have no replica to spare"
        for name, factor in shrunk.items()
        if minimums.get(name, 0) >= factor
    )
    blocked = Counter(
        move.topic
        for move in moves
        if move.key in current and _stops_writes(move, current[move.key], minimums.get(move.topic, 1))
    )
    risks += (
        f"{blocked_text(name, count)} until the new replicas catch up. Lower {MIN_ISR} for the move"
        for name, count in blocked.items()
    )
    return risks


def _stops_writes(move: PartitionMove, now: Partition, minimum: int) -> bool:
    """A minimum is capped at the number of replicas, and new replicas count before they are in sync."""
    during = len({*now.replicas, *move.after})
    is_blocked_now = blocks_writes(now, minimum, replicas=len(now.replicas))
    return blocks_writes(now, minimum, replicas=during) and not is_blocked_now


async def require_planned_replicas(target: Target, moves: Sequence[PartitionMove]) -> None:
    """Raise OperationError if a partition has neither its previewed replicas, nor is on its planned way."""
    current = partitions_by_key(await fetch_topics(target, topics_of(moves)))
    for move in moves:
        replicas = set(current[move.key].replicas if move.key in current else ())
        if replicas not in ({*move.before}, {*move.after}, {*move.before, *move.after}):
            raise stale_plan(f"the assignment of {move.topic}-{move.partition}")


def _shares(target: Target, partitions: Sequence[PartitionMove]) -> tuple[BrokerShare, ...]:
    replicas, preferred, sizes = (Counter[tuple[int, int]]() for _ in range(3))
    for move in partitions:
        for stage, brokers in enumerate((move.before, move.after)):
            preferred[brokers[0], stage] += 1
            for broker in brokers:
                replicas[broker, stage] += 1
                sizes[broker, stage] += move.size
    racks = {broker.node_id: broker.rack for broker in target.cluster.brokers.values()}
    return tuple(
        BrokerShare(
            broker,
            racks.get(broker),
            *((counts[broker, 0], counts[broker, 1]) for counts in (replicas, preferred, sizes)),
        )
        for broker in sorted(racks.keys() | {broker for broker, _ in replicas})
    )
