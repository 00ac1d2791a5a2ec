"""Resets the offsets of a group: previews a plan, then applies exactly that plan."""

import re
from collections.abc import Iterable, Mapping, Sequence

import msgspec

from kafkawire.priorities import priority_topics_of
from kraft.admin.operations.errors import FailureKind, OperationError, invalid
from kraft.admin.operations.groups.listing import GroupDetails, describe_group, find_group, require_inactive
from kraft.admin.operations.groups.members import SHARE
from kraft.admin.operations.groups.offsets import alter_share_offsets, commit_offsets
from kraft.admin.operations.groups.reruns import reset_warnings
from kraft.admin.operations.groups.reset_goals import (
    OffsetChange,
    ResetGoal,
    ShiftBy,
    ToSaved,
    ToTime,
    move_offset,
    refuse_unix_time,
)
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import PartitionKey, fetch_topics, require_topics, select_partitions
from kraft.admin.operations.topics.offsets import EARLIEST, LATEST, checked_offsets
from kraft.client.cluster import CachedTopic


class ResetPlan(msgspec.Struct, frozen=True):
    """The preview of a reset. `replayed` and `skipped` count offsets; `warnings` are sentences.

    The plan cannot be applied while the group is `active`. `topic_ids` reveal a recreated topic.
    `time_ms` is the goal, if that is a time.
    """

    group_id: str
    active: bool
    changes: tuple[OffsetChange, ...]
    replayed: int
    skipped: int
    warnings: tuple[str, ...]
    topic_ids: dict[str, str]
    time_ms: int | None = None


async def plan_reset(target: Target, group_id: str, goal: ResetGoal, topics: Sequence[str] = ()) -> ResetPlan:
    """Plan a reset in `topics`, each like `orders` or `orders:0,2`; by default in the group's topics.

    The default includes the partitions without an offset, which consumers would read from either end.
    With `topics` or saved offsets, the group need not exist yet.
    """
    if not group_id:
        raise invalid("the group's id is empty", "Name a group.")
    may_be_new = topics or isinstance(goal, ToSaved)
    group = await (find_group if may_be_new else describe_group)(target, group_id)
    current = _current_offsets(group)
    unsaved = _unsaved_partitions(goal, current)
    if topics:
        described, partitions = await named_partitions(target, topics)
    elif isinstance(goal, ToSaved):
        described, partitions = await _saved_partitions(target, goal.offsets.keys() | unsaved)
    else:
        names = {name for name, _ in current}
        if group is not None and group.type == SHARE:
            names |= await skipped_priorities(target, goal, names)
        described = await fetch_topics(target, sorted(names))
        partitions = [key for topic in described for key in select_partitions(topic)]

    async def offsets_at(timestamp: int) -> dict[PartitionKey, int]:
        return await checked_offsets(target, described, timestamp, partitions)

    timed = await offsets_at(goal.timestamp) if isinstance(goal, ToTime) else {}
    starts = await offsets_at(EARLIEST)
    ends = await offsets_at(LATEST)
    refuse_unix_time(goal, max(ends.values(), default=0))
    if isinstance(goal, ShiftBy):
        _require_offsets(current, [key for key in partitions if starts[key] < ends[key]])
        partitions = [key for key in partitions if current.get(key) is not None]
    restarted = {key: starts[key] for key in partitions if key in unsaved}
    if isinstance(goal, ToSaved):
        goal = ToSaved(goal.offsets | restarted)
    changes = tuple(
        change
        for key in partitions
        if (change := move_offset(goal, key, current.get(key), (starts[key], ends[key]), timed.get(key, -1)))
    )
    if not changes:
        raise invalid(f"group {group_id!r} has no offsets to move", "Name a topic, and an offset or a time.")
    return ResetPlan(
        group_id,
        active=group is not None and group.is_active,
        changes=changes,
        replayed=sum(max(0, -planned.distance) for planned in changes),
        skipped=sum(max(0, planned.distance) for planned in changes),
        warnings=_warnings(group, changes, chosen=len(partitions), restarted=len(restarted)),
        topic_ids=_topic_ids(described),
        time_ms=goal.timestamp if isinstance(goal, ToTime) and goal.timestamp >= 0 else None,
    )


async def skipped_priorities(target: Target, goal: ResetGoal, topics: Iterable[str]) -> set[str]:
    """The priority topics of a queue's `topics` in which the goal may skip tasks.

    A worker reads a priority topic from its beginning, unless the queue has an offset there.
    """
    if not isinstance(goal, ToTime) or goal.timestamp == EARLIEST:
        return set()
    possible = {side for topic in topics for side in priority_topics_of(topic)}
    return {topic.name for topic in await fetch_topics(target) if topic.name in possible}


def _unsaved_partitions(goal: ResetGoal, current: Mapping[PartitionKey, int | None]) -> set[PartitionKey]:
    """The partitions whose present offsets would skip records that the saved group has not read."""
    if not isinstance(goal, ToSaved):
        return set()
    placed = {key for key, offset in current.items() if offset is not None}
    return {(name, index) for name, index in placed - goal.offsets.keys() if name in goal.whole_topics}


async def _saved_partitions(
    target: Target, saved: set[PartitionKey]
) -> tuple[list[CachedTopic], list[PartitionKey]]:
    """The topics and partitions of saved offsets. Raises OperationError if one of them is missing."""
    described = await fetch_topics(target, (name for name, _ in saved))
    existing = {key for topic in described for key in select_partitions(topic)}
    for name, index in sorted(saved - existing):
        reason = f"the offsets include {name}-{index}, which does not exist"
        raise OperationError(FailureKind.NOT_FOUND, reason, "Name the topics to reset.")
    return described, sorted(saved)


def _require_offsets(current: Mapping[PartitionKey, int | None], partitions: Sequence[PartitionKey]) -> None:
    for name, index in partitions:
        if current.get((name, index)) is None:
            raise invalid(
                f"the group has no offset to shift in {name}-{index}",
                "Name the partitions to shift, or reset to an offset or a time.",
            )


async def apply_reset(target: Target, plan: ResetPlan) -> ResetPlan:
    """Write the plan's offsets, unless the group has members or the plan is stale. Returns the plan."""
    group = await find_group(target, plan.group_id)
    if group is not None:
        require_inactive(group)
    current = _current_offsets(group)
    moved = any(current.get((change.topic, change.partition)) != change.current for change in plan.changes)
    if moved or _topic_ids(await fetch_topics(target, plan.topic_ids)) != plan.topic_ids:
        reason = "the group's offsets or topics have changed since the preview"
        raise OperationError(FailureKind.CONFLICT, reason, "Nothing was reset. Preview the reset again.")
    write = alter_share_offsets if group is not None and group.type == SHARE else commit_offsets
    await write(
        target, plan.group_id, {(change.topic, change.partition): change.new for change in plan.changes}
    )
    return plan


def saved_offsets(group: GroupDetails) -> ToSaved:
    """The goal that restores the offsets of a group's description."""
    return ToSaved(
        {key: offset for key, offset in _current_offsets(group).items() if offset is not None},
        whole_topics=frozenset(partition.topic for partition in group.offsets),
    )


def _current_offsets(group: GroupDetails | None) -> dict[PartitionKey, int | None]:
    return (
        {(partition.topic, partition.partition): partition.committed for partition in group.offsets}
        if group
        else {}
    )


def _topic_ids(topics: Sequence[CachedTopic]) -> dict[str, str]:
    return {topic.name: topic.topic_id.hex() for topic in topics}


async def named_partitions(
    target: Target, choices: Sequence[str]
) -> tuple[list[CachedTopic], list[PartitionKey]]:
    """The topics and partitions of choices like `orders` or `orders:0,2`. Raises OperationError."""
    parsed = []
    for choice in choices:
        found = re.fullmatch(r"([^:]+)(?::([0-9]{1,10}(?:,[0-9]{1,10})*))?", choice)
        if found is None:
            raise invalid(f"{choice!r} is not a topic with partitions", "Write it like orders or orders:0,2.")
        parsed.append((found[1], [int(index) for index in found[2].split(",")] if found[2] else []))
    topics = {topic.name: topic for topic in await require_topics(target, (name for name, _ in parsed))}
    partitions = {key for name, indexes in parsed for key in select_partitions(topics[name], indexes)}
    return list(topics.values()), sorted(partitions)


def _warnings(
    group: GroupDetails | None, changes: Sequence[OffsetChange], *, chosen: int, restarted: int
) -> tuple[str, ...]:
    warnings = []
    if group is None:
        warnings.append("The group does not exist. The reset creates a consumer group.")
    elif group.is_active:
        warnings.append("The group has members. Stop its consumers before the reset.")
    if group is not None and group.type == SHARE:
        warnings.append(
            "A share group may have acknowledged records beyond its old offsets. "
            "All records from the new offsets on are delivered, as the new lag shows."
        )
        warnings += reset_warnings(group, changes)
    if clamped := sum(change.clamped for change in changes):
        warnings.append(
            f"The target is outside the log in {clamped} of {chosen} partitions. The nearest offset is used."
        )
    if restarted:
        warnings.append(f"{restarted} of {chosen} partitions have no saved offset, and go to the beginning.")
    if left_out := chosen - len(changes):
        warnings.append(
            f"The reset leaves out {left_out} of {chosen} partitions, which have no saved offset."
        )
    return tuple(warnings)
