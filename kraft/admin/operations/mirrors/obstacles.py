"""Finds the obstacles to a promotion in a mirror's status, and the cost of a forced promotion."""

from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from kafkawire.private.mirrors import GroupProgress, GroupState, MirrorState
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.mirrors.status import (
    MirroredPartition,
    MirroredTopic,
    MirrorStatus,
    groups_with_differences,
)
from kraft.admin.operations.safe_text import counted

_NAMED: Final = 5


class Obstacle(msgspec.Struct, frozen=True):
    """A reason why a promotion must wait, as a clause. `remedy` is whole sentences."""

    reason: str
    remedy: str


def some_of(names: Sequence[str], limit: int = _NAMED) -> str:
    """The first names, and the number of the others."""
    return ", ".join(names[:limit]) + (f" and {len(names) - limit:,} more" if len(names) > limit else "")


def find_obstacles(status: MirrorStatus, names: Sequence[str] = ()) -> tuple[Obstacle, ...]:
    """The obstacles for the named topics, or else for the whole mirror."""
    topics = [
        topic
        for topic in status.select(names)
        if topic.state in (MirrorState.PREPARING, MirrorState.MIRRORING)
    ]
    if not topics and (names or status.state == "stopped"):
        return ()
    chosen = {topic.name for topic in topics}
    found = [
        Obstacle(problem.summary, problem.remedy)
        for problem in status.problems
        if not names or problem.topic is None or problem.topic in chosen
    ]
    if status.state == "paused":
        found.append(
            Obstacle("the mirror is paused", shell_safe(t"Run `kraft mirrors resume {status.name}`."))
        )
    found += (Obstacle(gap, "See `kraft doctor`.") for gap in status.gaps)
    stale = groups_with_differences(status.groups, chosen)
    found += (_of_stale_group(status.name, group) for group in stale)
    found += _of_partitions(topics)
    if status.settings.schemas and status.schema_versions is None:
        found.append(Obstacle("the schemas are not all copied yet", "Wait, and see `kraft doctor`."))
    behind = [
        group.group_id
        for group in status.groups
        if group.state is GroupState.BEHIND and not group.differences and chosen & {*group.topics}
    ]
    if behind:
        remedy = "Wait. If an offset is beyond the source's end, reset the group at the source."
        found.append(Obstacle(f"the offsets of {some_of(behind)} are not copied yet", remedy))
    return tuple(found)


def describe_differences(group: GroupProgress) -> str:
    """A clause with a group's offsets on both sides."""
    places = []
    for difference in group.differences:
        own = "no offset" if difference.here < 0 else f"{difference.here:,}"
        places.append(
            f"{difference.topic}-{difference.partition} at {own} here and at {difference.source:,} there"
        )
    kind = "queue" if group.is_queue else "group"
    return f"{kind} {group.group_id} has continued to consume at the source: {some_of(places)}"


def _of_stale_group(mirror: str, group: GroupProgress) -> Obstacle:
    command = shell_safe(t"`kraft {'queues' if group.is_queue else 'groups'} delete {group.group_id}`")
    remedy = (
        f"To use the source's offsets, stop the members here, and run {command} here. To keep the offsets "
        f"here, run that command at the source, or take the group out of mirror {mirror}."
    )
    return Obstacle(describe_differences(group), remedy)


def find_caveats(
    status: MirrorStatus, topics: Sequence[MirroredTopic], *, waits: bool = False
) -> Iterator[str]:
    """Clauses on the tasks that may run again, on keys that may be stale, and on the blind spots.

    A caller that `waits` for the queues that are behind gets no clause on those queues.
    """
    names = {topic.name for topic in topics if topic.state is MirrorState.MIRRORING}
    for queue in status.groups:
        count = queue.repeated_tasks
        is_awaited = waits and queue.state is GroupState.BEHIND
        if count != 0 and names.intersection(queue.topics) and not is_awaited:
            tasks = "an unknown number of tasks" if count is None else counted(count, "task")
            yield f"queue {queue.group_id} may run {tasks} again that the source has finished"
    stale = partitions_with_stale_keys(topics)
    if stale:
        yield (
            f"{some_of(stale)} may keep keys that the source has deleted, "
            "since the source may have purged their tombstones before the copy"
        )
    yield from status.schema_warnings
    yield from status.blind_spots
    if status.late is not None and status.late.unknown:
        yield f"the promoted topics are not fully compared with the source: {some_of(status.late.unknown, 2)}"


def partitions_with_stale_keys(topics: Sequence[MirroredTopic]) -> list[str]:
    """The partitions that may have missed tombstones, by names like `orders-0`."""
    return [f"{topic.name}-{index}" for topic in topics for index in topic.missed_tombstones]


def copied_partitions(topics: Sequence[MirroredTopic]) -> dict[str, MirroredPartition]:
    """The reported partitions of the MIRRORING topics, by names like `orders-0`."""
    return {
        f"{topic.name}-{partition.partition}": partition
        for topic in topics
        if topic.state is MirrorState.MIRRORING
        for partition in topic.partitions
    }


def _of_partitions(topics: Sequence[MirroredTopic]) -> Iterator[Obstacle]:
    partitions = copied_partitions(topics).items()
    names = [topic.name for topic in topics if topic.state is MirrorState.PREPARING]
    if names:
        remedy = "Run `kraft mirrors reverse` at the source again."
        yield Obstacle(f"the reversal of {some_of(names)} is unfinished", remedy)
    names = [f"{topic.name}-{index}" for topic in topics for index in topic.unreported]
    if names:
        yield Obstacle(f"no leader reports {some_of(names)}", "See `kraft doctor`.")
    names = [name for name, partition in partitions if partition.source_end is None]
    if names:
        yield Obstacle(f"the source's end of {some_of(names)} is unknown", "Check the source's leaders.")
    names = [
        name
        for name, partition in partitions
        if partition.source_end is not None and partition.source_end < partition.end
    ]
    if names:
        remedy = "Stop the source's producers, and check the source's leaders."
        yield Obstacle(f"the copy of {some_of(names)} is ahead of the source's last known end", remedy)
    lags = {name: partition.lag for name, partition in partitions if partition.lag}
    if lags:
        reason = f"the copy lacks {counted(sum(lags.values()), 'record')} of {some_of(list(lags))}"
        yield Obstacle(reason, "Stop the source's producers, and wait.")
    names = [name for name, partition in partitions if partition.open_transaction is not None]
    if names:
        remedy = "Let the producer finish, or run `kraft transactions abort` at the source."
        yield Obstacle(f"a transaction is open in {some_of(names)}", remedy)


def forced_losses(topics: Sequence[MirroredTopic]) -> Iterator[str]:
    """Clauses on the records that a promotion without the source gives up."""
    partitions = copied_partitions(topics).items()
    if any(topic.state is MirrorState.MIRRORING for topic in topics):
        yield "records and commits since the last contact with the source may be missing"
    lags = [f"{name} ({partition.lag:,})" for name, partition in partitions if partition.lag]
    if lags:
        yield f"records of the source are missing in {some_of(lags)}"
    for name, partition in partitions:
        if partition.open_transaction is not None:
            yield f"the open transactions of {name} from offset {partition.open_transaction} on get aborted"
