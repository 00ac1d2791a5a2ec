"""The figures of a queue, and their arithmetic. None stands for an unknown number."""

from collections.abc import Iterable, Mapping
from typing import Final

import msgspec
from msgspec.structs import asdict

from kafkawire.private.queues import TaskCounts
from kraft.admin.operations.groups.members import GroupMember
from kraft.admin.operations.groups.progress import GroupDetails, PartitionLag

RECENT_MS: Final = 3_600_000
"""The period in which a dead letter counts as recent."""
NO_WORKERS: Final = "no workers"
_UNKNOWN: Final = TaskCounts()


class DeadLetterTopic(msgspec.Struct, frozen=True):
    """A queue's dead letter topic. If it `is_shared`, `count` and `recent` cover other queues too.

    `problem` is a clause that says why no dead letter can be written.
    """

    name: str
    count: int | None = None
    recent: int | None = None
    is_shared: bool = False
    problem: str = ""


class QueuePartition(TaskCounts, frozen=True, kw_only=True):
    """A partition of a queue. `oldest_ms` is the age of the unfinished task at `start_offset`."""

    topic: str
    partition: int
    start_offset: int | None
    end_offset: int | None
    depth: int | None
    oldest_ms: int | None
    workers: int
    stuck: bool


class QueueSummary(msgspec.Struct, frozen=True, kw_only=True):
    """A share group as a queue. `depth` counts the unfinished tasks, including those in flight.

    The numbers are sums of TaskCounts, and lack some partitions if they are partial. `dead_letters` is None
    if the queue has no such topic, or if its settings are unknown. `note` has the marks in words.
    With `depth_is_maximum`, the depth may include transaction markers.
    """

    name: str
    state: str
    topics: tuple[str, ...]
    workers: int | None
    depth: int | None
    is_partial: bool
    oldest_ms: int | None
    oldest_is_partial: bool
    in_flight: int | None
    backing_off: int | None
    redeliveries: int | None
    failed: int | None
    awaiting_dead_letter: int | None
    dead_letters: DeadLetterTopic | None
    are_settings_known: bool
    stuck: int
    note: str
    depth_is_maximum: bool = False

    @property
    def is_unattended(self) -> bool:
        """Whether tasks wait, and no worker runs."""
        return bool(self.depth) and self.workers == 0


class QueueDetails(QueueSummary, frozen=True, kw_only=True):
    """A queue with its parts. `settings` has the effective values of Kafka's keys."""

    settings: dict[str, str]
    partitions: tuple[QueuePartition, ...]
    members: tuple[GroupMember, ...]
    gaps: tuple[str, ...]


class QueueList(msgspec.Struct, frozen=True):
    """Queues sorted by name, and the reasons for missing queues or numbers."""

    queues: tuple[QueueDetails, ...]
    gaps: tuple[str, ...] = ()


def queue_of(
    group: GroupDetails,
    settings: Mapping[str, str] | None = None,
    dead_letter_topic: DeadLetterTopic | None = None,
    gaps: Iterable[str] = (),
) -> QueueDetails:
    """Sum up a share group. `settings` is None if the group's configs could not be read."""
    partitions = tuple(map(_partition, group.offsets))
    reported = next(
        (partition.dead_letter_problem for partition in partitions if partition.dead_letter_problem), ""
    )
    if dead_letter_topic is not None and reported:
        dead_letter_topic = msgspec.structs.replace(
            dead_letter_topic, problem=dead_letter_topic.problem or reported
        )
    workers = None if group.is_active and group.gaps and not group.members else len(group.members)
    notes = {
        NO_WORKERS: group.lag and workers == 0,
        "stuck": group.stuck,
        "tasks deleted": any(partition.deleted for partition in partitions),
        "dead letters fail": reported or (dead_letter_topic and dead_letter_topic.problem),
    }
    return QueueDetails(
        name=group.group_id,
        state=group.state,
        topics=group.topics,
        workers=workers,
        depth=group.lag,
        depth_is_maximum=any(partition.may_count_markers for partition in partitions),
        is_partial=group.lag_is_partial,
        oldest_ms=group.lag_ms,
        oldest_is_partial=group.lag_ms_is_partial,
        in_flight=_total(partition.in_flight for partition in partitions),
        backing_off=_total(partition.backing_off for partition in partitions),
        redeliveries=_total(partition.redeliveries for partition in partitions),
        failed=_total(partition.failed for partition in partitions),
        awaiting_dead_letter=_total(partition.awaiting_dead_letter for partition in partitions),
        dead_letters=dead_letter_topic,
        are_settings_known=settings is not None,
        stuck=group.stuck,
        note=", ".join(text for text, applies in notes.items() if applies),
        settings=dict(settings or {}),
        partitions=partitions,
        members=group.members,
        gaps=tuple(dict.fromkeys((*group.gaps, *gaps))),
    )


def _partition(lag: PartitionLag) -> QueuePartition:
    return QueuePartition(
        **asdict(lag.tasks or _UNKNOWN),
        topic=lag.topic,
        partition=lag.partition,
        start_offset=lag.committed,
        end_offset=lag.end,
        depth=lag.lag,
        oldest_ms=lag.lag_ms,
        workers=len(lag.member_ids),
        stuck=lag.stuck,
    )


def _total(numbers: Iterable[int | None]) -> int | None:
    known = [number for number in numbers if number is not None]
    return sum(known) if known else None
