"""Keeps a live view of a cluster for less than 2 % of a core, including the brokers' work.

Three kinds of rounds have their own pace. On a small cluster, each comes every second or two.

1. A probe asks only about nodes, so its cost does not grow with the partitions.
2. A survey also reads all leaders and ISRs. A probe that finds a change starts a survey at once.
3. A measurement reads offsets, sizes and groups. A silent broker delays measurements, but not probes.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Final

import msgspec
from msgspec.structs import replace

from kraft.admin.operations.cluster.overview import (
    ClusterOverview,
    overview_of,
    quorum_of,
    with_marks,
    worst_first,
)
from kraft.admin.operations.cluster.survey import NodeMarks, Survey, Surveyor, Unknown
from kraft.admin.operations.errors import FAILURES, OperationError, explain_failure
from kraft.admin.operations.groups.ages import RecordAges
from kraft.admin.operations.groups.listing import GroupDetails, GroupList, describe_group, list_groups
from kraft.admin.operations.groups.stalls import StallTracker
from kraft.admin.operations.queues.depths import with_unopened
from kraft.admin.operations.queues.figures import QueueDetails, QueueList
from kraft.admin.operations.queues.listing import QueueReader, share_group
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.listing import TopicList, measure_topics, topic_list
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.admin.operations.topics.mirrored import read_only_topics, visible_mirrors
from kraft.admin.operations.visibility import hidden_groups, hidden_topics
from kraft.admin.operations.watching.pacing import SHORTEST_PAUSE, WorkPace
from kraft.admin.operations.watching.timeline import ClusterEvent, Timeline
from kraft.admin.operations.watching.traffic import RatePoint, TrafficSeries
from kraft.client.cluster import CachedTopic
from kraft.process.clock import SystemClock

MAX_LAGGING: Final = 200
"""Lagging partitions in a view, the worst first. The overview still counts all of them."""
_UNSETTLED: Final = 6.0
"""Seconds of frequent surveys after a node has changed its state, while leaders and ISRs adjust."""
_VISIBILITY_SECONDS: Final = 60.0
"""Pause between the questions for hidden names, mirrors and topics' configs. The brokers log each denial."""
_AGE_BYTES: Final = 2 * 1024 * 1024
"""Bytes of records that one measurement reads for the ages of lags."""
_MARK_MEASUREMENTS: Final = 5
"""Drains, full disks and the age of the backup are read in every so many measurements."""


class ClusterView(msgspec.Struct, frozen=True):
    """The latest state and its time series, oldest first. With an `error`, the state is that of `time_ms`.

    Rates, sizes and lags are from `measured_ms`, and are renewed every `interval_ms`.
    """

    time_ms: int
    overview: ClusterOverview
    rates: tuple[RatePoint, ...]
    broker_rates: dict[int, RatePoint]
    events: tuple[ClusterEvent, ...]
    measured_ms: int | None
    interval_ms: int
    gaps: tuple[str, ...]
    error: str | None


class ClusterWatcher:
    """Watches while `run` runs. `topics` includes the internal topics. The target need not be open.

    `effort` scales the shares of a core, for a caller that has costs of its own.
    """

    def __init__(self, target: Target, effort: float = 1.0) -> None:
        self.traffic = TrafficSeries()
        self.topics = TopicList((), ())
        self.groups = GroupList(())
        self.queues = QueueList(())
        self.stalls = StallTracker()
        self.mirrored: dict[str, str] = {}
        """The mirror of each read-only topic."""
        self._target = target
        self._clock = SystemClock()
        self._timeline = Timeline()
        self._probes = WorkPace(share=0.003 * effort, pause_per_item=0.2)
        self._surveys = WorkPace(share=0.004 * effort, pause_per_item=0.005)
        self._measurements = WorkPace(share=0.008 * effort, pause_per_item=0.015)
        self._surveying = asyncio.Lock()
        self._measuring = asyncio.Lock()
        self._change = asyncio.Event()
        self._survey: Survey | None = None
        self._overview: ClusterOverview | None = None
        self._listed: Sequence[CachedTopic] = ()
        self._surveyed_ms = 0
        self._measured_ms: int | None = None
        self._unsettled_until = 0.0
        self._error: OperationError | None = None
        self._gaps: tuple[str, ...] = ()
        self._hidden_topics: tuple[str, ...] = ()
        self._hidden_groups: tuple[str, ...] = ()
        self._visibility_due = 0.0
        self._ages = RecordAges(target, _AGE_BYTES)
        self._queue_reader = QueueReader(target)
        self._marks = NodeMarks()
        self._marks_due = 0.0

    @property
    def metadata(self) -> Sequence[CachedTopic]:
        """The topics with their leaders and replicas, as last seen."""
        return self._listed

    async def describe_group(self, group_id: str) -> GroupDetails:
        """A group's present state, with its ages, and with the partitions that the samples show as stuck."""
        (group,) = await self._ages.add_to([await describe_group(self._target, group_id)])
        return self._with_history(group)

    def _with_history(self, group: GroupDetails) -> GroupDetails:
        return self.traffic.with_rates(self.stalls.marked(group))

    async def describe_queue(self, name: str) -> QueueDetails:
        """A queue's present state, as in `describe_group`."""
        (group,) = await self._ages.add_to([await share_group(self._target, name)])
        opened = await self._queue_reader.read([self.stalls.marked(group)], self.groups.groups)
        (queue,) = await with_unopened(self._target, opened)
        return queue

    async def run(self) -> None:
        """Watch until cancelled. Failures appear in the view. A later run continues the time series."""
        async with Surveyor(self._target) as surveyor, asyncio.TaskGroup() as group:
            group.create_task(self._repeat(self._probes, lambda: self._probe_and_survey(surveyor)))
            group.create_task(self._repeat(self._measurements, lambda: self._measure(surveyor)))

    async def current(self) -> ClusterView:
        """The latest view; waits for the first view. Raises OperationError until a broker responds."""
        if self._overview is None or self._measured_ms is None:
            await self._catch_up()
        if self._overview is None:
            assert self._error is not None
            raise self._error.with_traceback(None)
        return ClusterView(
            time_ms=self._surveyed_ms,
            overview=self._overview,
            rates=tuple(self.traffic.rates),
            broker_rates=self.traffic.broker_rates,
            events=tuple(self._timeline.events),
            measured_ms=self._measured_ms,
            interval_ms=round(self._measurements.pause * 1000),
            gaps=self._gaps,
            error=None if self._error is None else str(self._error),
        )

    async def changed(self) -> None:
        """Wait for the end of the next round."""
        await self._change.wait()

    async def refresh(self) -> None:
        """Survey and measure at once, such as after a change by the user."""
        async with self._measuring, self._surveying:
            self._probes.due = 0.0
            self._surveys.due = 0.0
            self._measurements.due = 0.0
            self._visibility_due = 0.0
            self._marks_due = 0.0
        await self._catch_up()

    async def _catch_up(self) -> None:
        async with Surveyor(self._target) as surveyor, asyncio.TaskGroup() as group:
            group.create_task(self._probe_and_survey(surveyor))
            group.create_task(self._measure(surveyor))

    async def _repeat(self, pace: WorkPace, work: Callable[[], Awaitable[None]]) -> None:
        while True:
            await work()
            await asyncio.sleep(min(pace.due - self._clock.monotonic(), SHORTEST_PAUSE))

    @contextmanager
    def _round(self, pace: WorkPace, items: Callable[[], int]) -> Iterator[None]:
        began = time.thread_time()
        yield
        pace.schedule_next(time.thread_time() - began, items(), self._clock.monotonic())

    def _announce(self) -> None:
        self._change.set()
        self._change = asyncio.Event()

    def _partition_count(self) -> int:
        return sum(len(topic.partitions) for topic in self._listed)

    def _measured_count(self) -> int:
        return self._partition_count() + sum(1 + len(group.offsets) for group in self.groups.groups)

    async def _probe_and_survey(self, surveyor: Surveyor) -> None:
        """Probe and survey, each only if it is due."""
        async with self._surveying:
            now = self._clock.monotonic()
            if now < self._probes.due:
                return
            try:
                if now >= self._surveys.due or not await self._probe(surveyor):
                    with self._round(self._surveys, self._partition_count):
                        self._take(await surveyor.survey())
                self._surveyed_ms = self._clock.wall_ms()
                self._error = None
            except FAILURES as failure:
                self._error = explain_failure(failure)
                self._surveys.due = 0.0
            self._probes.due = self._clock.monotonic() + self._probes.pause
            if now < self._unsettled_until:
                self._surveys.shorten_pause(now)
            self._announce()

    async def _probe(self, surveyor: Surveyor) -> bool:
        """Renew the quorum's offsets; returns whether all nodes have kept their state."""
        last = self._survey
        overview = self._overview
        if last is None or overview is None:
            return False
        with self._round(self._probes, lambda: len(last.brokers)):
            probe = await surveyor.survey(topics_of=last)
        self._overview = replace(overview, quorum=quorum_of(probe))
        return _node_states(probe) == _node_states(last)

    def _take(self, survey: Survey) -> None:
        if self._survey is not None and _node_states(survey) != _node_states(self._survey):
            self._unsettled_until = self._clock.monotonic() + _UNSETTLED
        overview = with_marks(overview_of(survey), self._marks)
        self._timeline.take(survey, overview, self._clock.wall_ms())
        worst = worst_first(overview.lagging)
        self._survey = survey
        self._overview = replace(overview, lagging=tuple(worst[:MAX_LAGGING]))
        if not isinstance(survey.topics, Unknown) and survey.topics != self._listed:
            self._list(survey.topics)

    def _list(self, topics: Sequence[CachedTopic]) -> None:
        listed = topic_list(topics, self.traffic.measures)
        self._listed = topics
        self.topics = replace(listed, gaps=self._hidden_topics + listed.gaps)

    async def _measure(self, surveyor: Surveyor) -> None:
        """Measure, if a measurement is due. The second measurement comes early, because a rate needs two."""
        async with self._measuring:
            if self._clock.monotonic() < self._measurements.due:
                return
            with self._round(self._measurements, self._measured_count):
                try:
                    await self._read_traffic()
                    await self._read_marks(surveyor)
                except FAILURES as failure:
                    self._gaps = (explain_failure(failure).reason,)
            if not self.traffic.rates:
                self._measurements.shorten_pause(self._clock.monotonic())
            self._announce()

    async def _read_traffic(self) -> None:
        await self._target.open()
        storage = self.traffic.measures.storage
        if self._clock.monotonic() >= self._visibility_due:
            storage = {}
            self._visibility_due = self._clock.monotonic() + _VISIBILITY_SECONDS
            self._hidden_topics = await hidden_topics(self._target)
            self._hidden_groups = await hidden_groups(self._target)
            with suppress(OperationError):  # the last known marks stay
                mirrored = read_only_topics(await visible_mirrors(self._target))
                self.mirrored = {name: topic.mirror for name, topic in mirrored.items()}
        topics = await fetch_topics(self._target)
        now = self._clock.monotonic()
        now_ms = self._clock.wall_ms()
        measures = await measure_topics(self._target, topics, storage)
        self.traffic.take_topics(topics, measures, now, now_ms)
        self._list(topics)
        listed = await list_groups(self._target, topics=topics, starts=measures.starts)
        groups = await self._ages.add_to(listed.groups, topics)
        self.stalls.take(groups, round(now * 1000))
        self.traffic.take_progress(groups, round(now * 1000))
        self.groups = GroupList(tuple(map(self._with_history, groups)), self._hidden_groups + listed.gaps)
        self.traffic.take_groups(self.groups, now_ms)
        opened = await self._queue_reader.listed(self.groups)
        queues = await with_unopened(self._target, opened.queues, topics)
        self.queues = QueueList(tuple(queues), opened.gaps)
        self._measured_ms = now_ms
        self._gaps = tuple(dict.fromkeys(self.topics.gaps + self.groups.gaps))

    async def _read_marks(self, surveyor: Surveyor) -> None:
        if self._survey is not None and self._clock.monotonic() >= self._marks_due:
            self._marks = await surveyor.node_marks(self._survey)
            self._marks_due = self._clock.monotonic() + _MARK_MEASUREMENTS * self._measurements.pause
            if self._overview is not None:
                self._overview = with_marks(self._overview, self._marks)


def _node_states(survey: Survey) -> object:
    quorum = quorum_of(survey)
    controllers = quorum and (quorum.epoch, [voter.state for voter in quorum.voters])
    return survey.brokers, sorted(survey.unreachable), controllers
