"""Counts the finished tasks that a change of a share group would run again.

A finished task stays in its topic, and only the group's state says that the task is finished. Transaction
markers have offsets too, so each count is an upper bound.
"""

from collections.abc import Collection, Iterable

from kraft.admin.operations.groups.members import SHARE
from kraft.admin.operations.groups.progress import GroupDetails, PartitionLag
from kraft.admin.operations.groups.reset_goals import OffsetChange
from kraft.admin.operations.safe_text import counted


def _finished_from(partition: PartitionLag, offset: int) -> int | None:
    """The most tasks that are finished from `offset` on; None if that is unknown."""
    if partition.committed is None:
        return 0
    if partition.end is None or partition.lag is None:
        return None
    return max(
        0, min(partition.end - offset, partition.end - min(offset, partition.committed) - partition.lag)
    )


def _finished_tasks(counts: Iterable[int | None]) -> str:
    known = list(counts)
    if None in known:
        return "the finished tasks"
    total = sum(filter(None, known))
    return f"up to {counted(total, 'finished task')}" if total else ""


def reruns_without_state(group: GroupDetails, topics: Collection[str] | None = None) -> str:
    """The tasks that run again if the group loses its state in `topics`, in words. Empty without any."""
    chosen = (partition for partition in group.offsets if topics is None or partition.topic in topics)
    return (
        _finished_tasks(_finished_from(partition, partition.start or 0) for partition in chosen)
        if group.type == SHARE
        else ""
    )


def deletion_warnings(group: GroupDetails, topics: Collection[str] | None = None) -> tuple[str, ...]:
    """The warning before the deletion of a group's state."""
    if group.remembers_replays:
        return (
            f"Group {group.group_id!r} is no consumer: it remembers which dead letters were replayed. "
            "Without it, the next replay sends those that are still in their topic again.",
        )
    if not (tasks := reruns_without_state(group, topics)):
        return ()
    return (
        f"The next worker of queue {group.group_id!r} runs {tasks} again, if it starts at the beginning, as "
        "the workers of Celery, Django and the SDK do. To discard tasks, use `kraft queues purge`.",
    )


def reset_warnings(group: GroupDetails, changes: Iterable[OffsetChange]) -> tuple[str, ...]:
    """The warning before a reset."""
    before = {
        (partition.topic, partition.partition): partition
        for partition in group.offsets
        if group.type == SHARE
    }
    tasks = _finished_tasks(
        _finished_from(before[key], change.new)
        for change in changes
        if (key := (change.topic, change.partition)) in before and change.new < change.end
    )
    return (f"The workers will run {tasks} again.",) if tasks else ()
