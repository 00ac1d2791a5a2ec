"""A group's progress in its partitions, and the arithmetic of lag. None stands for an unknown number."""

from collections.abc import Iterable

import msgspec
from msgspec.structs import replace

from kafkawire.private.queues import TaskCounts
from kafkawire.task_errors import REPLAY_GROUP_PREFIX
from kraft.admin.operations.groups.members import GroupMember
from kraft.admin.operations.safe_text import counted


class OpenTransaction(msgspec.Struct, frozen=True):
    """A transaction at which a group waits. The id is None if it is hidden, or no coordinator knows it."""

    producer_id: int
    transactional_id: str | None
    age_ms: int

    @property
    def name(self) -> str:
        if self.transactional_id is None:
            return f"the transaction of producer {self.producer_id}"
        return f"the transaction {self.transactional_id}"


class GroupRates(msgspec.Struct, frozen=True):
    """The records a second that entered a group's partitions, and that the group committed, in a window.

    `catch_up_ms` is 0 for a group that keeps up, and None if the lag does not shrink.
    """

    records_in: float
    records_out: float
    window_ms: int
    catch_up_ms: int | None
    is_falling_behind: bool


class PartitionLag(msgspec.Struct, frozen=True):
    """A group's progress in a partition. Only a share group has several `member_ids`.

    `lag` counts the unread offsets that the log still has, and `deleted` those before the log's `start`.
    `beyond_end` is the distance of an offset that the log has not reached. `markers` counts the unread
    offsets if they hold only transaction markers and aborted records; the lag is then 0.
    `lag_ms` is the age of the oldest unread record. `note` has the marks in words.
    Without a `committed` offset, the lag is the whole log, if the group has committed elsewhere in the topic.
    Only a share group of kraft-node has `tasks`.
    """

    topic: str
    partition: int
    committed: int | None
    end: int | None
    lag: int | None
    member_ids: tuple[str, ...] = ()
    start: int | None = None
    deleted: int = 0
    beyond_end: int = 0
    markers: int = 0
    lag_ms: int | None = None
    stuck: bool = False
    note: str = ""
    tasks: TaskCounts | None = None
    blocked_by: OpenTransaction | None = None

    @property
    def position(self) -> int:
        """The first unread offset that the log still has."""
        if self.committed is None:
            return self.start or 0
        return self.committed + self.deleted

    @property
    def has_assumed_lag(self) -> bool:
        """Whether the lag assumes that a consumer without an offset starts at the beginning."""
        return self.committed is None and bool(self.lag) and self.tasks is None


class GroupDetails(msgspec.Struct, frozen=True):
    """A group. `type` and `state` have Kafka's values, and `coordinator` is a broker's id.

    `lag` and `deleted` are sums, and `lag_ms` is a maximum. A partial number lacks some partitions.
    `stuck` and `beyond_end` count partitions. `gaps` has the reasons for missing details.
    `idle_ms` is the time since a group without members was last active, if that was asked for.
    """

    group_id: str
    type: str
    state: str
    coordinator: int
    protocol_type: str = ""
    assignor: str = ""
    epoch: int | None = None
    lag: int | None = None
    topics: tuple[str, ...] = ()
    members: tuple[GroupMember, ...] = ()
    offsets: tuple[PartitionLag, ...] = ()
    gaps: tuple[str, ...] = ()
    lag_is_partial: bool = False
    lag_ms: int | None = None
    lag_ms_is_partial: bool = False
    deleted: int = 0
    beyond_end: int = 0
    stuck: int = 0
    note: str = ""
    idle_ms: int | None = None
    idle_is_minimum: bool = False
    rates: GroupRates | None = None
    """None unless the group was watched for some seconds."""

    @property
    def is_active(self) -> bool:
        """Whether the group has members."""
        return self.state not in ("Empty", "Dead")

    @property
    def remembers_replays(self) -> bool:
        """Whether the group is no consumer, and only marks the replayed dead letters of a topic."""
        return self.group_id.startswith(REPLAY_GROUP_PREFIX)

    def consumes(self, topic: str) -> bool:
        """Whether the group is a consumer of the topic."""
        return topic in self.topics and not self.remembers_replays


def with_lag(partition: PartitionLag) -> PartitionLag:
    """Compare the committed offset with the log's start and end."""
    committed = partition.committed
    end = partition.end
    if committed is None or end is None:
        return partition
    deleted = max(0, (partition.start or 0) - committed)
    lag = max(0, end - committed - deleted)
    beyond = max(0, committed - end)
    return replace(partition, lag=lag, deleted=deleted, beyond_end=beyond, lag_ms=None if lag else 0)


def with_offsets(group: GroupDetails, partitions: Iterable[PartitionLag]) -> GroupDetails:
    """The group with these partitions, their totals, and the notes."""
    offsets = tuple(map(_with_note, partitions))
    lags = [partition.lag for partition in offsets if partition.lag is not None]
    # Without a gap, a missing end means that the partition was deleted.
    lacks_lag = bool(group.gaps) and any(map(_lacks_lag, offsets))
    lacks_age = lacks_lag or any(partition.lag and partition.lag_ms is None for partition in offsets)
    age = largest_age((partition.lag_ms for partition in offsets), lacks_some=lacks_age)
    stuck = sum(partition.stuck for partition in offsets)
    beyond = sum(partition.beyond_end > 0 for partition in offsets)
    deleted = sum(partition.deleted for partition in offsets)
    uncommitted = sum(partition.has_assumed_lag for partition in offsets)
    blockers = sorted({partition.blocked_by.name for partition in offsets if partition.blocked_by})
    notes = {
        "remembers replays": group.remembers_replays,
        f"{counted(stuck, 'partition')} stuck": stuck,
        f"blocked by {blockers[0] if len(blockers) == 1 else 'open transactions'}": blockers,
        f"no offset in {counted(uncommitted, 'partition')}": uncommitted,
        f"{deleted:,} deleted unread": deleted,
        f"{counted(beyond, 'offset')} beyond the end": beyond,
    }
    return replace(
        group,
        topics=tuple(dict.fromkeys(partition.topic for partition in offsets)),
        offsets=offsets,
        lag=sum(lags) if lags else None,
        lag_is_partial=bool(lags) and lacks_lag,
        lag_ms=age,
        lag_ms_is_partial=age is not None and lacks_age,
        deleted=deleted,
        beyond_end=beyond,
        stuck=stuck,
        note=", ".join(text for text, applies in notes.items() if applies),
    )


def largest_age(ages: Iterable[int | None], *, lacks_some: bool) -> int | None:
    """The largest known age. If it `lacks_some`, the age is a lower bound, and 0 would say nothing."""
    largest = max((age for age in ages if age is not None), default=None)
    return None if lacks_some and not largest else largest


def _lacks_lag(partition: PartitionLag) -> bool:
    return partition.end is None or (partition.tasks is not None and partition.lag is None)


def without_assumed_lag(group: GroupDetails) -> GroupDetails:
    """The group with only the lag that its offsets prove."""
    proven = [partition for partition in group.offsets if not partition.has_assumed_lag]
    return group if len(proven) == len(group.offsets) else with_offsets(group, proven)


def within_topic(group: GroupDetails, topic: str) -> GroupDetails:
    """The group with the partitions and totals of one topic."""
    return with_offsets(group, (partition for partition in group.offsets if partition.topic == topic))


def _with_note(partition: PartitionLag) -> PartitionLag:
    is_unusual = partition.stuck or partition.deleted or partition.beyond_end or partition.markers
    blocker = partition.blocked_by
    if not (is_unusual or partition.has_assumed_lag or blocker):
        return partition
    notes = {
        "stuck": partition.stuck,
        f"blocked by {blocker and blocker.name}": blocker,
        "no offset": partition.has_assumed_lag,
        f"{partition.deleted:,} deleted unread": partition.deleted,
        f"{partition.beyond_end:,} beyond the end": partition.beyond_end,
        "only markers left": partition.markers,
    }
    return replace(partition, note=", ".join(text for text, applies in notes.items() if applies))
