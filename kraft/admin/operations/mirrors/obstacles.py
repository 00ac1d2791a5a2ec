"""Finds the obstacles to a promotion in a mirror's status, and the cost of a forced promotion."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from kafkawire.private.mirrors import GroupProgress, GroupState, MirrorState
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
        each for each in status.select(names) if each.state in (MirrorState.PREPARING, MirrorState.MIRRORING)
    ]
    if not topics and (names or status.state == "stopped"):
        return ()
    chosen = {each.name for each in topics}
    found = [
        Obstacle(each.summary, each.remedy)
        for each in status.problems
        if not names or each.topic is None or each.topic in chosen
    ]
    if status.state == "paused":
        found.append(Obstacle("the mirror is paused", f"Run `kraft mirrors resume {status.name}`."))
    found += (Obstacle(gap, "See `kraft doctor`.") for gap in status.gaps)
    stale = groups_with_differences(status.groups, chosen)
    found += (_of_stale_group(status.name, group) for group in stale)
    found += _of_partitions(topics)
    if status.settings.schemas and status.schema_versions is None:
        found.append(Obstacle("the schemas are not all copied yet", "Wait, and see `kraft doctor`."))
    if behind := [
        group.group_id
        for group in status.groups
        if group.state is GroupState.BEHIND and not group.differences and chosen & {*group.topics}
    ]:
        remedy = "Wait. If an offset lies beyond the source's end, reset the group at the source."
        found.append(Obstacle(f"the offsets of {some_of(behind)} are not copied yet", remedy))
    return tuple(found)


def describe_differences(group: GroupProgress) -> str:
    """A clause with a group's offsets on both sides."""
    places = [
        f"{each.topic}-{each.partition} at {'no offset' if each.here < 0 else f'{each.here:,}'} here "
        f"and at {each.source:,} there"
        for each in group.differences
    ]
    kind = "queue" if group.is_queue else "group"
    return f"{kind} {group.group_id} has worked on at the source: {some_of(places)}"


def _of_stale_group(mirror: str, group: GroupProgress) -> Obstacle:
    command = f"`kraft {'queues' if group.is_queue else 'groups'} delete {group.group_id}`"
    remedy = (
        f"To take the source's offsets, stop the members here, and run {command} here. To keep the offsets "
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
        count, is_awaited = queue.repeated_tasks, waits and queue.state is GroupState.BEHIND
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
        f"{topic.name}-{each.partition}": each
        for topic in topics
        if topic.state is MirrorState.MIRRORING
        for each in topic.partitions
    }


def _of_partitions(topics: Sequence[MirroredTopic]) -> Iterator[Obstacle]:
    partitions = copied_partitions(topics).items()
    if names := [each.name for each in topics if each.state is MirrorState.PREPARING]:
        remedy = "Run `kraft mirrors reverse` at the source again."
        yield Obstacle(f"the reversal of {some_of(names)} is unfinished", remedy)
    if names := [f"{topic.name}-{index}" for topic in topics for index in topic.unreported]:
        yield Obstacle(f"no leader reports {some_of(names)}", "See `kraft doctor`.")
    if names := [name for name, each in partitions if each.source_end is None]:
        yield Obstacle(f"the source's end of {some_of(names)} is unknown", "Check the source's leaders.")
    if names := [
        name for name, each in partitions if each.source_end is not None and each.source_end < each.end
    ]:
        remedy = "Stop the source's producers, and check the source's leaders."
        yield Obstacle(f"the copy of {some_of(names)} is ahead of the source's last known end", remedy)
    if lags := {name: each.lag for name, each in partitions if each.lag}:
        reason = f"the copy lacks {counted(sum(lags.values()), 'record')} of {some_of(list(lags))}"
        yield Obstacle(reason, "Stop the source's producers, and wait.")
    if names := [name for name, each in partitions if each.open_transaction is not None]:
        remedy = "Let the producer finish, or run `kraft transactions abort` at the source."
        yield Obstacle(f"a transaction is open in {some_of(names)}", remedy)


def forced_losses(topics: Sequence[MirroredTopic]) -> Iterator[str]:
    """Clauses on the records that a promotion without the source gives up."""
    partitions = copied_partitions(topics).items()
    if any(each.state is MirrorState.MIRRORING for each in topics):
        yield "records and commits since the last contact with the source may be missing"
    if lags := [f"{name} ({each.lag:,})" for name, each in partitions if each.lag]:
        yield f"records of the source are missing in {some_of(lags)}"
    for name, each in partitions:
        if each.open_transaction is not None:
            yield f"the open transactions of {name} from offset {each.open_transaction} on get aborted"
