"""The calls that describe the tasks of share groups. None stands for an unknown number."""

from typing import Final

import msgspec

from kafkawire.access.acls import AclOperation
from kafkawire.private.call import PrivateCall


class TaskCounts(msgspec.Struct, frozen=True):
    """The tasks of a share partition by their state, and three counters.

    The counters begin when the leader loads the share partition for a worker, and are unknown without a
    worker. `failed` counts the tasks that were rejected, or have reached the delivery limit.

    `deleted` counts the unfinished tasks that the leader's retention has deleted lately. Without a
    worker, `deleted` also covers each offset between the group's stored start and the log's start. That
    number is an upper bound.

    With `may_count_markers`, transactions have written among the unfinished tasks. Their markers and aborted
    records then count as tasks until a worker has passed them.
    """

    in_flight: int | None = None
    backing_off: int | None = None
    awaiting_dead_letter: int | None = None
    redeliveries: int | None = None
    failed: int | None = None
    dead_lettered: int | None = None
    dead_letter_problem: str = ""
    deleted: int | None = None
    may_count_markers: bool = False


class PartitionTasks(msgspec.Struct, frozen=True):
    """A share partition. `depth` counts the unfinished tasks, the oldest of which is at `start_offset`.

    If no count is known, the partition's leader has not answered, and `start_offset` is the stored offset.
    """

    topic: str
    partition: int
    start_offset: int | None = None
    depth: int | None = None
    oldest_ms: int | None = None
    counts: TaskCounts = TaskCounts()


class GroupTasks(msgspec.Struct, frozen=True):
    """The partitions of a share group, or the coordinator's error."""

    group_id: str
    error_code: int = 0
    partitions: tuple[PartitionTasks, ...] = ()


DESCRIBE_TASKS: Final = PrivateCall(
    "queues.tasks",
    list[str],
    list[GroupTasks],
    AclOperation.DESCRIBE,
    changes=False,
    is_checked_by_handler=True,
)
"""Goes to the groups' coordinator. As in DescribeShareGroupOffsets, ACLs may hide some topics."""


class FinishedTasks(msgspec.Struct, frozen=True):
    """The finished tasks of a share partition: all offsets below `start`, and the half-open `ranges`."""

    topic: str
    partition: int
    start: int
    ranges: tuple[tuple[int, int], ...] = ()


FINISHED_TASKS: Final = PrivateCall(
    "queues.finished",
    str,
    list[FinishedTasks],
    AclOperation.DESCRIBE,
    changes=False,
    is_checked_by_handler=True,
)
"""A mirror's question to the coordinator of one group. The reply may leave out partitions."""
