"""Runs one mirror's jobs on this broker, and gathers their progress."""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from itertools import islice
from typing import Final

from msgspec.structs import replace

from kafkawire.errors import KafkaError
from kafkawire.private.mirrors import (
    ComparedRange,
    GroupProgress,
    LateChanges,
    MirrorPlan,
    MirrorProblem,
    MirrorProgress,
    PartitionProgress,
    ProblemKind,
    RangeComparison,
)
from kafkawire.records import BatchHeader
from kraft.process.events import Events
from kraft.server.broker.mirrors.access_sync import AccessSync
from kraft.server.broker.mirrors.blind_spots import find_blind_spots
from kraft.server.broker.mirrors.context import MirrorContext
from kraft.server.broker.mirrors.copies import Copies
from kraft.server.broker.mirrors.group_sync import GroupSurvey, KnownGroups
from kraft.server.broker.mirrors.late_changes import LateSurvey
from kraft.server.broker.mirrors.reports import Reports
from kraft.server.broker.mirrors.schema_source import find_registry_log
from kraft.server.broker.mirrors.schema_sync import SchemaSync
from kraft.server.broker.mirrors.source import (
    EARLIEST,
    LATEST,
    SourceCluster,
    SourceError,
    SourcePartition,
    check,
    records_of,
)
from kraft.server.broker.mirrors.topic_sync import TopicSurvey
from kraft.server.broker.mirrors.way_back import WayBackJournal
from kraft.server.stepping.loading import when_at_hand
from logstore.segments.loads import Load
from metadata.controller.commands.mirror_commands import SourceTopic
from metadata.controller.mirrors.topic_states import refusal
from metadata.records import MirrorRecord
from replication.committed_reader import CommittedReader
from replication.mirrors.comparison import MAX_COMPARED, compare, read_headers, source_headers
from replication.mirrors.partition_copy import FETCH_BYTES, progress_of

MAX_PROBLEMS: Final = 10_000
"""Problems in one report."""
PROBE_INTERVAL: Final = 60.0
"""Seconds between two searches for blind spots. The source logs each denial."""


class Mirror:
    """A mirror with one source and login. A change of either makes a new `Mirror`."""

    def __init__(self, context: MirrorContext, record: MirrorRecord) -> None:
        self.source = SourceCluster(
            record.name, record.source, record.source_cluster_id, context.dial, context.credentials
        )
        self._context = context
        self._record = record
        self._events = Events("broker", mirror=record.name)
        self._copies = Copies(context, self.source, self._events)
        self._reports = Reports(context, record.name, self._copies)
        self._schemas = SchemaSync(context, self.source, record.name)
        self._way_back = WayBackJournal(context.base, self.source)
        self._groups: Sequence[GroupProgress] = ()
        self._known_groups = KnownGroups()
        self._blind_spots: tuple[str, ...] = ()
        self._next_probe = 0.0
        self._sync_problems: Sequence[MirrorProblem] = ()
        self._syncing = asyncio.Lock()
        self._sync_due = asyncio.Event()
        self._logged: set[tuple[ProblemKind, str | None]] = set()

    def has_source_of(self, record: MirrorRecord) -> bool:
        return (record.source, record.source_cluster_id) == (self._record.source, self.source.cluster_id)

    def metadata_changed(self, record: MirrorRecord) -> None:
        """Follow the published metadata."""
        if (record.settings, record.is_stopped) != (self._record.settings, self._record.is_stopped):
            self._next_probe = 0.0
            self._sync_due.set()
            self._schemas.wake()
        self._record = record
        self._copies.update(record)
        self._reports.update()

    async def run(self) -> None:
        """Work until cancelled."""
        self.metadata_changed(self._record)
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._copies.run())
                tasks.create_task(self._reports.run())
                tasks.create_task(self._schemas.run())
                while True:
                    self._sync_due.clear()
                    await self._sync(is_final=False)
                    self._log_new_problems()
                    with suppress(TimeoutError):
                        async with asyncio.timeout(self._record.settings.refresh_ms / 1000):
                            await self._sync_due.wait()
        finally:
            await self.source.close()

    async def _sync(self, *, is_final: bool) -> None:
        """Copy all but the records. Rounds never overlap, so an old round cannot undo a newer round."""
        async with self._syncing:
            context = self._context
            record = self._record
            topics = TopicSurvey(context, self.source, record)
            access = AccessSync(context, self.source, record)
            groups = GroupSurvey(context, self.source, record, self._known_groups, is_final=is_final)
            if record.is_running and context.has_topic_duty:
                with self._noted_in(topics.problems):
                    await topics.compare()
                    await topics.apply()
                    await access.run()
            if record.is_running:
                with self._noted_in(groups.problems):
                    await groups.run()
                    await self._probe(is_due=is_final)
            self._groups = groups.with_unanswered(self._groups)
            self._sync_problems = [*topics.problems, *access.problems, *groups.problems]

    async def _probe(self, *, is_due: bool) -> None:
        now = self._context.base.clock.monotonic()
        if is_due or now >= self._next_probe:
            self._blind_spots = await find_blind_spots(self.source, self._record.settings)
            self._next_probe = now + PROBE_INTERVAL

    @contextmanager
    def _noted_in(self, problems: list[MirrorProblem]) -> Iterator[None]:
        try:
            with self.source.contained(), _refusals():
                yield
        except SourceError as error:
            problems.append(error.problem)

    def _problems(self) -> tuple[MirrorProblem, ...]:
        of_sync = (*self._schemas.problems, *self._sync_problems) if self._record.is_running else ()
        distinct = dict.fromkeys((*of_sync, *self._reports.problems, *self._copies.problems()))
        return tuple(islice(distinct, MAX_PROBLEMS))

    def _log_new_problems(self) -> None:
        problems = {(problem.kind, problem.topic): problem.detail for problem in self._problems()}
        for (kind, topic), detail in problems.items():
            if (kind, topic) not in self._logged:
                self._events.warning("mirror.problem", kind=kind.value, topic=topic or "", reason=detail)
        self._logged = set(problems)

    # -- calls; each raises KafkaError ------------------------------------------------------------

    def progress(self, ends: Mapping[SourcePartition, int] | None = None) -> MirrorProgress:
        """See `MirrorProgress`. `ends` are the source's ends of a refresh."""
        partitions = tuple(self._partitions(ends))
        return MirrorProgress(
            partitions,
            tuple(self._groups),
            self._problems(),
            self._copies.copied.total,
            self._schemas.versions,
            self._blind_spots,
            skipped=dict(self._copies.skipped),
            schema_warnings=self._schemas.warnings,
        )

    def _partitions(self, ends: Mapping[SourcePartition, int] | None) -> Iterator[PartitionProgress]:
        now_ms = self._context.base.clock.wall_ms()
        for topic, _ in self._context.image.topics.of_mirror(self._record.name):
            if not topic.is_read_only and ends is None:
                continue  # only a refresh reports promoted topics
            for replica in self._context.led(topic):
                end = None if ends is None else ends.get((topic.name, replica.index))
                copy = self._copies.by_replica.get(replica)
                if copy is None:
                    yield progress_of(replica, end)
                elif ends is None:
                    yield copy.progress(now_ms)
                else:
                    # Equal ends prove nothing before the comparison.
                    is_unproven = (
                        end == replica.high_watermark and not copy.is_compared and self._record.is_running
                    )
                    end = None if is_unproven else end
                    yield replace(copy.progress(now_ms, end), source_end=end)

    async def refresh(self) -> MirrorProgress:
        """See `ProgressQuery`."""
        left_before = self._context.duties_of_others()
        await self._sync(is_final=True)
        topics = [topic for topic, _ in self._context.image.topics.of_mirror(self._record.name)]
        led = [(replica.topic, replica.index) for topic in topics for replica in self._context.led(topic)]
        ends: dict[SourcePartition, int] = {}
        with suppress(SourceError):
            if led:
                for _ in range(2):  # two brokers, since a deposed leader may name itself
                    await self.source.metadata(dict.fromkeys(name for name, _ in led))
            ends = await self.source.offsets(led, LATEST)
        late = await LateSurvey(self._context, self.source, self._record, self._way_back).run()
        if self._record.is_stopped and not late.unknown:
            late = await self._with_deleted_schemas(late)
            with self._noted_in([]):
                await self._probe(is_due=True)
        versions = await self._schemas.refresh()  # last, so that it covers the records up to `ends`
        left = tuple(sorted(left_before | self._context.duties_of_others()))
        return replace(self.progress(ends), schema_versions=versions, late=late, left_to_others=left)

    async def _with_deleted_schemas(self, late: LateChanges) -> LateChanges:
        try:
            with self.source.contained():
                return replace(late, deleted_schemas=await self._schemas.deleted_since_promotion())
        except SourceError as error:
            return replace(late, unknown=(f"the schemas are not compared: {error.message}",))

    async def adopt_access(self) -> None:
        """See ADOPT_MIRROR_ACCESS."""
        async with self._syncing:
            await AccessSync(self._context, self.source, self._record).adopt()

    async def plan(self) -> MirrorPlan:
        """The topics that the mirror would take."""
        survey = TopicSurvey(self._context, self.source, self._record)
        await survey.compare()
        if self._record.settings.schemas:
            with self._noted_in(survey.problems):
                await find_registry_log(self.source, self._record.settings.schemas_topic)
        return MirrorPlan(
            self.source.cluster_id, tuple(survey.planned), tuple(survey.problems[:MAX_PROBLEMS])
        )

    async def source_topics(self, names: Sequence[str]) -> list[SourceTopic]:
        """The named topics at the source."""
        topics = await TopicSurvey(self._context, self.source, self._record).describe(names)
        for missing in sorted(set(names).difference(topic.name for topic in topics)):
            raise refusal(f"The source shows no topic {missing[:249]!r}. Check the name, and the ACLs there.")
        return topics

    async def compare(self, asked: ComparedRange) -> RangeComparison:
        """See COMPARE_MIRROR."""
        key = (asked.topic, asked.partition)
        max_bytes = max(1, min(asked.max_bytes, FETCH_BYTES))
        await self.source.metadata([asked.topic])
        starts, ends = await asyncio.gather(
            *(self.source.offsets([key], timestamp) for timestamp in (EARLIEST, LATEST))
        )
        if key not in starts or key not in ends:
            raise SourceError(
                ProblemKind.UNREACHABLE,
                f"no leader of the source answers for {asked.topic}-{asked.partition}",
            )
        replicas = self._context.base.replicas
        replica = replicas.find(*key)
        end = min(asked.end, replica.latest_offset(read_committed=False))
        first = min(asked.end, max(starts[key], replica.log.start_offset))
        if asked.start < first or asked.start >= end:
            next_offset = first if asked.start < first else asked.end
            return RangeComparison(next_offset, skipped=max(0, next_offset - asked.start))
        if asked.start >= ends[key]:
            return RangeComparison(asked.start, differs=True)
        result = await self.source.read(*key, asked.start, max_bytes)
        check(result.error_code, f"a fetch of {asked.topic}-{asked.partition}")
        theirs = [header for _, header in islice(source_headers(records_of(result)), MAX_COMPARED)]
        if not theirs or theirs[-1].next_offset <= asked.start:
            raise SourceError(ProblemKind.DAMAGED, f"the source returns no batch at offset {asked.start}")

        def read_ours() -> list[BatchHeader] | Load:
            ours = replicas.find(*key)
            read = partial(read_headers, ours, asked.start, end, max_bytes)
            return CommittedReader(ours).attempt(asked.start, read)

        return compare(await when_at_hand(read_ours), theirs, asked.start, end)


@contextmanager
def _refusals() -> Iterator[None]:
    try:
        yield
    except SourceError:
        raise
    except KafkaError as error:
        raise SourceError(ProblemKind.REFUSED, f"this cluster has not accepted a change: {error}") from error
