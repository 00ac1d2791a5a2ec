"""Turns successive measurements into rates and bounded time series. Time is passed in."""

from collections import defaultdict, deque
from collections.abc import Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from kraft.admin.operations.groups.listing import GroupDetails, GroupList
from kraft.admin.operations.groups.rates import RateMeter
from kraft.admin.operations.topics.listing import TopicMeasures
from kraft.admin.operations.topics.lookup import PartitionKey, is_internal
from kraft.client.cluster import CachedTopic

MAX_POINTS: Final = 300
MAX_TOPIC_POINTS: Final = 60


class RatePoint(msgspec.Struct, frozen=True, gc=False):
    """The writes since the previous point. Bytes are the logs' growth, so retention hides some bytes.

    A rate that lacks some partitions is a lower bound. Without any partition, there is no point.
    """

    time_ms: int
    records_per_second: float
    bytes_per_second: float
    lacks_records: bool = False
    lacks_bytes: bool = False


class LagPoint(msgspec.Struct, frozen=True, gc=False):
    """A group's lag in records."""

    time_ms: int
    lag: int


class _Growth(msgspec.Struct):
    """The sums of some partitions between two measurements."""

    records: int = 0
    size: int = 0
    measured: int = 0
    unmeasured: int = 0
    lacks_size: bool = False

    def add(self, records: int | None, size: int | None) -> None:
        """Add a partition. None is an unknown number."""
        self.records += records or 0
        self.size += size or 0
        self.measured += records is not None
        self.unmeasured += records is None
        self.lacks_size |= size is None

    def points(self, seconds: float, now_ms: int) -> list[RatePoint]:
        """One point, or none if no partition was measured."""
        if self.unmeasured and not self.measured:
            return []
        rates = round(self.records / seconds, 2), round(self.size / seconds, 2)
        return [RatePoint(now_ms, *rates, lacks_records=self.unmeasured > 0, lacks_bytes=self.lacks_size)]


class TrafficSeries:
    """Points in time order. `rates` and `broker_rates` (by leader) leave internal topics out."""

    def __init__(self) -> None:
        self.rates: deque[RatePoint] = deque(maxlen=MAX_POINTS)
        self.broker_rates: dict[int, RatePoint] = {}
        self.topic_rates: dict[str, deque[RatePoint]] = {}
        self.group_lags: dict[str, deque[LagPoint]] = {}
        self.group_meters: dict[str, RateMeter] = {}
        self.measures = TopicMeasures()
        self.measured_ms: int | None = None
        self._topic_ids: dict[str, bytes] = {}
        self._measured_at: float | None = None

    def take_topics(
        self, topics: Sequence[CachedTopic], measures: TopicMeasures, now: float, now_ms: int
    ) -> None:
        """Add the rates since the previous measurement. `now` is monotonic; `now_ms` labels the points."""
        if self._measured_at is not None and now > self._measured_at:
            known = [topic for topic in topics if self._topic_ids.get(topic.name) == topic.topic_id]
            self._add_rates(known, measures, now - self._measured_at, now_ms)
        self._topic_ids = {topic.name: topic.topic_id for topic in topics}
        self.measures = measures
        self._measured_at = now
        self.measured_ms = now_ms

    def take_groups(self, listed: GroupList, now_ms: int) -> None:
        """Add each group's lag. An incomplete lag adds no point, and an incomplete list removes no group."""
        known = self.group_lags
        self.group_lags = self.group_lags if listed.gaps else {}
        for group in listed.groups:
            points = known.get(group.group_id) or deque(maxlen=MAX_POINTS)
            self.group_lags[group.group_id] = points
            if group.lag is not None and not group.gaps:
                points.append(LagPoint(now_ms, group.lag))

    def take_progress(self, groups: Sequence[GroupDetails], now_ms: int) -> None:
        """Add a sample to the meter of each group. `now_ms` is monotonic."""
        known = self.group_meters
        self.group_meters = {group.group_id: known.get(group.group_id) or RateMeter() for group in groups}
        for group in groups:
            self.group_meters[group.group_id].take(group, now_ms)

    def with_rates(self, group: GroupDetails) -> GroupDetails:
        """The group with the rates of its samples."""
        meter = self.group_meters.get(group.group_id)
        return group if meter is None else replace(group, rates=meter.rates(group))

    def _add_rates(
        self, topics: Sequence[CachedTopic], measures: TopicMeasures, seconds: float, now_ms: int
    ) -> None:
        known = self.topic_rates
        self.topic_rates = {}
        of_cluster = _Growth()
        of_brokers = defaultdict[int, _Growth](_Growth)
        shared: dict[RatePoint, RatePoint] = {}  # of thousands of topics, most have the same point
        for topic in topics:
            of_topic = _Growth()
            counts_for_cluster = not is_internal(topic)
            for partition in topic.partitions:
                records, size = self._growth((topic.name, partition.index), measures)
                of_topic.add(records, size)
                if counts_for_cluster:
                    of_cluster.add(records, size)
                    of_brokers[partition.leader].add(records, size)
            points = known.get(topic.name) or deque(maxlen=MAX_TOPIC_POINTS)
            self.topic_rates[topic.name] = points
            points += [shared.setdefault(point, point) for point in of_topic.points(seconds, now_ms)]
        self.broker_rates = {
            broker: point
            for broker in sorted(of_brokers)
            for point in of_brokers[broker].points(seconds, now_ms)
        }
        self.rates += of_cluster.points(seconds, now_ms)

    def _growth(self, key: PartitionKey, after: TopicMeasures) -> tuple[int | None, int | None]:
        """A partition's new records and bytes. Each number is known only if both measurements have it."""
        before = self.measures
        if key not in before.ends or key not in after.ends:
            return None, None
        if not (written := max(0, after.ends[key] - before.ends[key])):
            return 0, 0
        if key not in before.sizes or key not in after.sizes:
            return written, None
        return written, max(0, max(after.sizes[key].values()) - max(before.sizes[key].values()))
