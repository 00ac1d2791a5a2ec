"""Adds the age of the oldest unread record to the lags of groups."""

from collections.abc import Mapping, Sequence
from itertools import zip_longest
from typing import Final

from msgspec.structs import replace

from kraft.admin.operations.groups.blockers import find_blockers
from kraft.admin.operations.groups.members import SHARE
from kraft.admin.operations.groups.progress import GroupDetails, PartitionLag, with_offsets
from kraft.admin.operations.groups.unread import FirstUnread, LogPosition, UnreadSearch
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.client.cluster import CachedTopic
from kraft.process.clock import SystemClock

MAX_BYTES: Final = 32 * 1024 * 1024
"""Bytes of records that are read for the ages of one listing."""
MAX_UNOWNED: Final = 1000
"""Lookups of one listing for partitions without a consumer, which cannot be stuck."""
_FRESH_SECONDS: Final = 60.0
"""A record is looked up again after this time, and a denied topic too. The brokers log each denial."""


class RecordAges:
    """Looks up unread records, and remembers them, so an offset that stands still costs no request."""

    def __init__(self, target: Target, max_bytes: int = MAX_BYTES) -> None:
        self._target = target
        self._max_bytes = max_bytes
        self._clock = SystemClock()
        self._known: dict[tuple[bytes, LogPosition], tuple[FirstUnread, float]] = {}
        self._denied_at: dict[str, float] = {}
        self._missed: set[LogPosition] = set()

    async def add_to(
        self, groups: Sequence[GroupDetails], topics: Sequence[CachedTopic] = ()
    ) -> list[GroupDetails]:
        """The groups with `lag_ms`, `markers` and `blocked_by`. These need READ on the topic."""
        lagging = _in_turns(groups)
        if not lagging:
            return list(groups)
        topics = topics or await fetch_topics(self._target, (progress.topic for progress in lagging))
        ids = {topic.name: topic.topic_id for topic in topics}
        await self._look_up([progress for progress in lagging if progress.topic in ids], topics, ids)
        now_ms = self._clock.wall_ms()

        def first_unread(partition: PartitionLag) -> FirstUnread | None:
            known = self._known.get((ids.get(partition.topic, b""), _position(partition)))
            return None if known is None else known[0]

        held = {
            LogPosition(partition.topic, partition.partition, first.offset)
            for partition in lagging
            if partition.member_ids and (first := first_unread(partition)) and first.is_held
        }
        blockers = await find_blockers(self._target, held, topics, now_ms)

        def aged(group: GroupDetails, partition: PartitionLag) -> PartitionLag:
            first = first_unread(partition)
            if first is None or not _needs_age(group, partition):
                return partition
            blocker = blockers.get(LogPosition(partition.topic, partition.partition, first.offset))
            if blocker is not None and partition.member_ids:
                partition = replace(partition, blocked_by=blocker)
            return with_age(partition, first, now_ms)

        return [
            with_offsets(group, (aged(group, progress) for progress in group.offsets)) if group.lag else group
            for group in groups
        ]

    async def _look_up(
        self, lagging: Sequence[PartitionLag], topics: Sequence[CachedTopic], ids: Mapping[str, bytes]
    ) -> None:
        now = self._clock.monotonic()
        self._denied_at = {name: at for name, at in self._denied_at.items() if now - at < _FRESH_SECONDS}
        self._known = {
            key: remembered
            for key, remembered in self._known.items()
            if now - remembered[1] < 5 * _FRESH_SECONDS
        }

        def is_known(partition: PartitionLag) -> bool:
            first, read_at = self._known.get((ids[partition.topic], _position(partition)), (None, 0.0))
            if first is None or first.is_held or now - read_at >= _FRESH_SECONDS:
                return False
            return first.timestamp_ms is not None or first.offset >= (partition.end or 0)

        wanted = [
            progress
            for progress in lagging
            if progress.topic not in self._denied_at and not is_known(progress)
        ]
        # An offset that has not moved since the previous search goes first: its partition may be stuck.
        wanted.sort(key=lambda progress: _position(progress) not in self._missed)
        owned, unowned = (
            [progress for progress in wanted if bool(progress.member_ids) is has] for has in (True, False)
        )
        ends = {_position(progress): progress.end or 0 for progress in owned + unowned[:MAX_UNOWNED]}
        search = UnreadSearch(self._target, topics, ends, self._max_bytes)
        await search.run()
        self._known.update({(ids[at.topic], at): (first, now) for at, first in search.found.items()})
        self._denied_at.update(dict.fromkeys(search.denied, now))
        self._missed = set(map(_position, wanted)) - search.found.keys()


def with_age(partition: PartitionLag, first: FirstUnread, now_ms: int) -> PartitionLag:
    """A lagging partition with the age of its first unread record, or without lag if no record is left."""
    if partition.end is not None and first.offset >= partition.end:
        return replace(partition, lag=0, lag_ms=0, markers=partition.lag or 0)
    if first.timestamp_ms is None:
        return partition
    return replace(partition, lag_ms=max(0, now_ms - first.timestamp_ms))


def _needs_age(group: GroupDetails, partition: PartitionLag) -> bool:
    """Whether the partition's oldest unread record is at its offset, and no broker has reported the age.

    The start offset of a share group on Apache Kafka may trail its acknowledgements. The record there is
    known to be unfinished only if the lag includes every later offset.
    """
    if group.type == SHARE and (
        partition.tasks or partition.position + (partition.lag or 0) != partition.end
    ):
        return False
    return bool(partition.lag)


def _in_turns(groups: Sequence[GroupDetails]) -> list[PartitionLag]:
    """The lagging partitions: each group's largest lag, then each group's second largest, and so on."""
    ranked = (
        sorted(
            (partition for partition in group.offsets if _needs_age(group, partition)),
            key=lambda partition: -(partition.lag or 0),
        )
        for group in groups
    )
    return [partition for turn in zip_longest(*ranked) for partition in turn if partition is not None]


def _position(partition: PartitionLag) -> LogPosition:
    return LogPosition(partition.topic, partition.partition, partition.position)
