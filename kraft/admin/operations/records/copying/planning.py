"""Previews a copy: the topics to create, the offsets that are left to copy, and the groups.

A copy may take several runs. The receiving cluster's journal stores the *position* of each partition: the
next offset to read at the source. A later run resumes there, after it has checked that neither side has lost
records. On the *way back* from a promoted mirror, both topics are equal up to the offsets of the promotion,
so the copy begins at those.
"""

import asyncio
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from kafkawire.compression import Compression
from kafkawire.priorities import DELAY_PREFIX, priority_topic, served_topic, side_topics_of, split_priority
from kafkawire.private.copy_journal import JOURNAL_TOPIC
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.cluster.machines import most_replicas
from kraft.admin.operations.errors import FailureKind, OperationError, invalid, translated
from kraft.admin.operations.records.copying.deleted_records import notes_on_deleted
from kraft.admin.operations.records.copying.group_offsets import GroupCopy, plan_groups
from kraft.admin.operations.records.copying.journal import CopyJournal, copy_id
from kraft.admin.operations.records.copying.time_ranges import resumed_query, trimmed_ranges
from kraft.admin.operations.records.copying.topic_configs import (
    INHERITED_KEYS,
    TIMESTAMP_TYPE,
    configs_of_copy,
    is_compacted,
    notes_on_existing,
    retention_limit,
)
from kraft.admin.operations.records.copying.way_back import Promotions, WayBack, check_old_topic
from kraft.admin.operations.records.query import BEGINNING, END, RecordFilter, RecordQuery
from kraft.admin.operations.records.required_keys import require_keys
from kraft.admin.operations.records.scanning.ranges import (
    TopicRanges,
    format_cursor,
    offsets_at,
    require_online,
    resolve_ranges,
)
from kraft.admin.operations.records.scanning.scan import TopicScan
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import default_factor
from kraft.admin.operations.topics.lookup import STATE_TOPICS, fetch_topics, topic_id_of
from kraft.admin.operations.topics.offsets import EARLIEST
from kraft.admin.operations.units import format_duration
from kraft.client.admin import Admin
from kraft.client.cluster import CachedTopic
from kraft.client.consuming.offset_lookup import NO_EPOCH, OffsetLookup, TopicPartition
from kraft.client.producing.outbox import wall_clock_ms
from kraft.sdk.typed_topic import checked_name

_RESERVED_NAMES: Final = (JOURNAL_TOPIC, *STATE_TOPICS)
"""Refused as destinations.

A new cluster lacks these topics, and Apache Kafka would create them with the source's settings.
"""


class CopyOptions(msgspec.Struct, frozen=True):
    """The choices for a copy. `groups` is None for all groups of the copied topics.

    With `append`, a destination may hold other records already. Without `skip_undecodable`, a record that the
    filter cannot decode stops the copy, because no later run would read that record again.
    Without `compression`, each record keeps its codec. With `follow`, destinations get new partitions.
    """

    groups: tuple[str, ...] | None = ()
    replication_factor: int | None = None
    append: bool = False
    transactions: bool = True
    skip_undecodable: bool = False
    compression: Compression | None = None
    follow: bool = False


class NewTopicCopy(msgspec.Struct, frozen=True):
    """The settings of a destination that has to be created.

    With `has_default_factor`, the creation names no factor, so that the topic can grow with its cluster.
    """

    replication_factor: int
    configs: dict[str, str]
    has_default_factor: bool = False


class TopicCopy(msgspec.Struct, frozen=True):
    """The copy of one topic. The cursor of `query` has the `offsets` that are left to read."""

    query: RecordQuery
    topic_id: str
    destination: str
    partitions: int
    offsets: int
    create: NewTopicCopy | None
    resumes: bool
    notes: tuple[str, ...]
    starts: dict[int, int]
    """The first offset of this run in each partition, also in partitions with nothing to read."""
    promoted: dict[int, int] = {}
    """On the way back from a mirror, the offsets up to which both topics are equal."""
    leads_back: bool = False
    """Whether the receiving cluster is the source of a promoted mirror. The destination gets no markers."""
    passed_from_ms: int | None = None
    """The time of `until`, if the run passes later records, which no other run can then copy."""


class CopyPlan(msgspec.Struct, frozen=True):
    """A copy up to the ends that the topics had during the preview."""

    topics: tuple[TopicCopy, ...]
    groups: tuple[GroupCopy, ...]
    transactions: bool
    skip_undecodable: bool
    notes: tuple[str, ...]
    compression: str | None = None
    problems: dict[str, str] = {}
    """The reason for each destination that is left out."""
    append: bool = False

    @property
    def warnings(self) -> tuple[str, ...]:
        """The notes of the plan and of its topics."""
        problems = (f"{name} is not copied: {reason}" for name, reason in self.problems.items())
        return (*(note for copy in self.topics for note in copy.notes), *self.notes, *problems)


def destination_name(pattern: str, topic: str) -> str:
    """The name of a topic's copy. In the pattern, `{topic}` is the source's name.

    The copy of a priority or delay topic gets the name under which it serves the copy of its topic.
    """
    if "{topic}" not in pattern:
        return pattern
    return _side_name(topic, pattern.replace("{topic}", served_topic(topic)))


def _side_name(topic: str, new_served: str) -> str:
    prefix = DELAY_PREFIX if topic.startswith(DELAY_PREFIX) else ""
    return prefix + priority_topic(new_served, split_priority(topic)[1])


async def with_side_topics(source: Target, queries: Mapping[str, RecordQuery]) -> dict[str, RecordQuery]:
    """Add the priority and delay topics of each topic that is copied whole. `queries` are by destination.

    A selection of records gets none: in a delay topic, it would miss the marks of the delivered records.
    """
    copied = {query.topic for query in queries.values()}
    wanted = {
        side: (_side_name(side, name), query)
        for name, query in queries.items()
        if (query.start, query.until, query.filter) == (BEGINNING, END, RecordFilter())
        and served_topic(query.topic) == query.topic
        for side in side_topics_of(query.topic)
        if side not in copied
    }
    added = {}
    for topic in await fetch_topics(source):
        if topic.name in wanted:
            name, query = wanted[topic.name]
            added[name] = replace(query, topic=topic.name)
    return {**queries, **added}


async def copyable_topics(source: Target, receiver: Target, pattern: str) -> list[str]:
    """The names of all topics, except the cluster's own topics and the destinations of other topics."""
    topics = [
        topic for topic in await fetch_topics(source) if not topic.internal and topic.name != JOURNAL_TOPIC
    ]
    new_names = set()
    for topic in topics:
        name = destination_name(pattern, topic.name)
        if name != topic.name:
            new_names.add(name)
    # In a copy within one cluster, the destinations are topics of the source too. The ids reveal that.
    destinations = {
        (topic.name, topic.topic_id) for topic in await fetch_topics(receiver) if topic.name in new_names
    }
    return [topic.name for topic in topics if (topic.name, topic.topic_id) not in destinations]


async def plan_copy(
    source: Target, receiver: Target, queries: Mapping[str, RecordQuery], options: CopyOptions
) -> CopyPlan:
    """Preview the copy of each query's records. `queries` are given by the name of their destination.

    Raises OperationError for wrong input, or if no topic can be copied.
    """
    # The groups come first, so that no committed offset is beyond the copied records.
    names = {query.topic for query in queries.values()}
    groups, notes = await plan_groups(source, names, options.groups, follow=options.follow)
    existing = {topic.name: topic for topic in await fetch_topics(receiver, [*queries, JOURNAL_TOPIC])}
    journal = CopyJournal(receiver)
    if JOURNAL_TOPIC in existing:
        await journal.read()
    planner = CopyPlanner(source, receiver, journal, options, Promotions(source, receiver))
    topics = []
    failures = {}
    for name, query in queries.items():
        try:
            with translated():
                topics.append(await planner.plan(query, name, existing.get(name)))
        except OperationError as error:
            if error.kind in (FailureKind.INVALID, FailureKind.NOT_FOUND):
                raise
            failures[name] = error
            await require_reachable(source, receiver)
    if failures and not topics:
        raise next(iter(failures.values()))
    codec = None if options.compression is None else options.compression.name.lower()
    problems = {name: str(error) for name, error in failures.items()}
    return CopyPlan(
        topics=tuple(topics),
        groups=groups,
        transactions=options.transactions,
        skip_undecodable=options.skip_undecodable,
        notes=notes,
        compression=codec,
        problems=problems,
        append=options.append,
    )


async def require_reachable(*clusters: Target) -> None:
    """Raise OperationError for a cluster that is gone, so that the next topics do not each wait for it."""
    for cluster in clusters:
        await fetch_topics(cluster, [JOURNAL_TOPIC])


def ranges_after(ranges: Mapping[int, range], positions: Mapping[int, int]) -> dict[int, range]:
    """The parts of the ranges that a copy with these positions has not read."""
    return {
        partition: range(max(span.start, positions.get(partition, 0)), span.stop)
        for partition, span in ranges.items()
    }


class _Continuation(NamedTuple):
    """What the destination and the journal mean for the next run."""

    ranges: Mapping[int, range]
    """The offsets that the copy covers, including those that earlier runs have read."""
    notes: list[str]
    positions: Mapping[int, int] | None = None
    """The next offset to read in each partition. None before the first run."""
    written_at_ms: int | None = None
    """The time of the copy's last journal entry."""


class CopyPlanner(msgspec.Struct, frozen=True):
    """Plans single topics, by the entries that `journal` has read."""

    source: Target
    receiver: Target
    journal: CopyJournal
    options: CopyOptions
    promotions: Promotions

    async def plan(self, query: RecordQuery, name: str, existing: CachedTopic | None) -> TopicCopy:
        """Preview the copy to `name`. Raises one of FAILURES."""
        if query.is_backward or query.follow or query.limit or query.max_seconds is not None:
            raise invalid(
                "a copy can only read whole ranges, from oldest to newest",
                "Use a replay for the last records.",
            )
        scan = await TopicScan.prepare(self.source, query)
        resolved = scan.resolved
        topic = resolved.topic
        require_online(topic.name, resolved.offline)
        if checked_name(name) in _RESERVED_NAMES or (existing is not None and existing.internal):
            raise invalid(f"{name} is an internal topic", "Copy to another topic.")
        way_back = await self.promotions.way_back(topic.name, name, existing)
        leads_back = self.promotions.leads_back(topic.name, name)

        if existing is None:
            create, creation_notes = await self._new_topic(topic, name)
            continuation = _Continuation(resolved.ranges, creation_notes)
        else:
            create = None
            continuation = await self._continue(query, resolved, existing, way_back, leads_back=leads_back)
        resumes = continuation.positions is not None
        if existing is not None and resumes:
            query = resumed_query(query, self.journal, copy_id(topic, existing, query, way_back.offsets))
        unread = ranges_after(continuation.ranges, continuation.positions or {})
        left, passes_later = await trimmed_ranges(self.source, topic, query, unread)

        notes = list(continuation.notes)
        if way_back.doubt and not resumes:
            notes.append(f"all records are copied: {way_back.doubt}")
        if any(left.values()):
            notes += await self._notes_on_tombstones(query, continuation.written_at_ms)
            if existing is not None:
                notes += await self._check_keys(replace(query, cursor=format_cursor(left)), name)
        ends = {index: max(end, resolved.ranges[index].stop) for index, end in resolved.ends.items()}
        return TopicCopy(
            query=replace(query, cursor=format_cursor(left)),
            topic_id=topic_id_of(topic),
            destination=name,
            partitions=len(topic.partitions),
            offsets=sum(len(span) for span in left.values()),
            create=create,
            resumes=resumes,
            notes=(*resolved.notes, *(f"{name}: {note}" for note in notes)),
            starts={partition: min(span.start, ends[partition]) for partition, span in left.items()},
            promoted=way_back.offsets,
            leads_back=leads_back,
            passed_from_ms=query.until.value if passes_later else None,
        )

    async def _continue(
        self,
        query: RecordQuery,
        source: TopicRanges,
        existing: CachedTopic,
        way_back: WayBack,
        *,
        leads_back: bool,
    ) -> _Continuation:
        """Examine a destination that exists. Raises OperationError if the copy must not write to it."""
        topic = source.topic
        key = copy_id(topic, existing, query, way_back.offsets)
        positions = self.journal.positions.get(key)
        written_at_ms = self.journal.written_at_ms.get(key)
        ranges = source.ranges
        if positions is not None and query.start.may_move:
            ranges = await self._widened(topic, ranges, positions)
        ranges = ranges_after(ranges, way_back.offsets)

        destination = await resolve_ranges(self.receiver, RecordQuery(existing.name, uncommitted=True))
        notes = await self._check_existing(topic, destination, way_back, resumes=positions is not None)
        notes += self._check_copied(key, ranges, destination)

        gap_notes = list(self._notes_on_gaps(key, ranges, way_back.offsets))
        if gap_notes and leads_back and query.start == BEGINNING and not self._began_late(key, ranges):
            # The user has left nothing out, so the source has deleted the records of the gaps.
            gap_notes = await notes_on_deleted(self.source, topic.name)
        notes += gap_notes
        await self._require_untruncated(key, topic.name, existing.name)
        await self._require_unexpired(topic, existing.name, ranges_after(ranges, positions or {}))
        return _Continuation(ranges, notes, positions, written_at_ms)

    async def _check_keys(self, query: RecordQuery, name: str) -> list[str]:
        """Raise OperationError for a record that the source keeps without a key, and `name` would refuse."""
        if not is_compacted(await Admin(self.receiver.cluster).effective_configs(name, INHERITED_KEYS)):
            return []
        if is_compacted(await Admin(self.source.cluster).effective_configs(query.topic, INHERITED_KEYS)):
            return []
        return await require_keys(self.source, query, name)

    async def _require_unexpired(self, topic: CachedTopic, name: str, left: Mapping[int, range]) -> None:
        """Raise OperationError if the destination would at once delete records that the source keeps."""
        theirs = await Admin(self.receiver.cluster).effective_configs(name, INHERITED_KEYS)
        kept_ms = retention_limit(theirs, "retention.ms")
        if (
            not any(left.values())
            or kept_ms > wall_clock_ms()
            or theirs.get(TIMESTAMP_TYPE) == "LogAppendTime"
        ):
            return
        own = await Admin(self.source.cluster).effective_configs(topic.name, INHERITED_KEYS)
        if retention_limit(own, "retention.ms") <= kept_ms:
            return
        first_kept = await offsets_at(self.source, topic, left, wall_clock_ms() - int(kept_ms))
        if any(span and not 0 <= first_kept[partition] <= span.start for partition, span in left.items()):
            retention = format_duration(int(kept_ms))
            reason = f"{topic.name} has records that are past the retention of {name} ({retention})"
            advice = "Raise retention.ms of the destination first, or leave out the old records with --from."
            raise OperationError(FailureKind.CONFLICT, reason, advice)

    async def _widened(
        self, topic: CachedTopic, ranges: Mapping[int, range], positions: Mapping[int, int]
    ) -> dict[int, range]:
        """Extend the ranges back to the positions, because a start like "2h ago" moves on between runs."""
        log_starts = await offsets_at(self.source, topic, ranges, EARLIEST)
        widened = {}
        for partition, span in ranges.items():
            start = min(span.start, positions.get(partition, 0))
            widened[partition] = range(max(log_starts[partition], start), span.stop)
        return widened

    def _check_copied(self, key: str, ranges: Mapping[int, range], destination: TopicRanges) -> Iterator[str]:
        """Name the destination's emptied partitions. Raise OperationError if a partition has lost its end."""
        for partition, last_run in self.journal.last_runs.get(key, {}).items():
            kept = destination.ranges[partition]
            copied_end = last_run.destination + last_run.length
            if kept.stop < copied_end:
                reason = f"the destination {destination.topic.name}-{partition} has lost copied records"
                advice = "Copy to a new topic with --as, or delete the destination."
                raise OperationError(FailureKind.CONFLICT, f"{reason}, as after an unclean election", advice)
            last_copied = last_run.source + last_run.length - 1
            is_deleted_at_destination = kept.start >= copied_end
            is_still_at_source = last_copied in ranges.get(partition, ())
            if is_deleted_at_destination and is_still_at_source:
                yield (
                    f"the deleted records of partition {partition} are not copied again; "
                    "a new topic gets them"
                )

    async def _notes_on_tombstones(self, query: RecordQuery, written_at_ms: int | None) -> list[str]:
        """Name the causes for which the copy of a compacted topic may keep deleted keys."""
        keys = ["cleanup.policy", "delete.retention.ms"]
        configs = await Admin(self.source.cluster).effective_configs(query.topic, keys)
        policy = configs.get("cleanup.policy", "")
        retention = configs.get("delete.retention.ms", "")
        if "compact" not in policy:
            return []
        causes = []
        if query.filter.value or query.filter.fields:
            causes.append("the filter leaves out tombstones")
        if retention and written_at_ms is not None and wall_clock_ms() - written_at_ms >= int(retention):
            causes.append(f"tombstones may have expired since the last run (delete.retention.ms={retention})")
        return [f"{cause}, so the copy may keep deleted keys" for cause in causes]

    async def _require_untruncated(self, key: str, topic: str, destination: str) -> None:
        """Raise OperationError if the source reuses offsets that the copy has passed (KIP-320)."""
        known = self.journal.epochs.get(key, {})
        epochs = {
            TopicPartition(topic, partition): epoch for partition, epoch in known.items() if epoch != NO_EPOCH
        }
        async with asyncio.timeout(self.source.timeout):
            ends = await OffsetLookup(self.source.cluster, self.source.broker_timeout).epoch_ends(epochs)
        for (_, partition), end in ends.items():
            if 0 <= end.offset < self.journal.positions[key][partition]:
                reason = f"{topic}-{partition} has lost the copied records from offset {end.offset} on"
                advice = f"Copy to a new topic with --as; only {destination} still has those records."
                raise OperationError(FailureKind.CONFLICT, f"{reason}, as after an unclean election", advice)

    def _began_late(self, key: str, ranges: Mapping[int, range]) -> bool:
        """Whether the first run left out records that this run's ranges include."""
        starts = self.journal.starts.get(key, {})
        return any(span.start < starts.get(partition, 0) for partition, span in ranges.items())

    def _notes_on_gaps(
        self, key: str, ranges: Mapping[int, range], promoted: Mapping[int, int]
    ) -> Iterator[str]:
        """Name the offsets that neither the earlier runs nor this run copy."""
        first_starts = self.journal.starts.get(key, {})
        positions = self.journal.positions.get(key, promoted)
        for partition, span in ranges.items():
            before_first_run = range(span.start, first_starts.get(partition, 0))
            position = positions.get(partition, 0) if positions else span.start
            before_this_run = range(position, span.start)
            if before_first_run:
                gap = before_first_run
                cause = "the first run began after them"
            elif before_this_run:
                gap = before_this_run
                cause = "they are deleted, or before the start"
            else:
                continue
            yield f"offsets {gap[0]} to {gap[-1]} of partition {partition} are not copied: {cause}"

    async def _new_topic(self, topic: CachedTopic, destination: str) -> tuple[NewTopicCopy, list[str]]:
        admin = Admin(self.source.cluster)
        before = len(topic.partitions[0].replicas) or 3  # Event Hubs keeps three copies, and lists none
        replicas = self.options.replication_factor or min(before, await most_replicas(self.receiver))
        default = 0 if self.options.replication_factor else await default_factor(self.receiver, destination)
        replicas = max(replicas, default)
        effective = await admin.effective_configs(topic.name, INHERITED_KEYS)
        own = await admin.topic_configs(topic.name)
        configs, notes = configs_of_copy(own, effective, replicas, has_default_factor=replicas == default)
        if replicas < before and self.options.replication_factor is None:
            noun = "brokers" if replicas == len(self.receiver.cluster.brokers) else "machines"
            notes.append(f"the replication factor becomes {replicas}, the number of {noun}")
        return NewTopicCopy(replicas, configs, has_default_factor=replicas == default), notes

    async def _check_existing(
        self, topic: CachedTopic, destination: TopicRanges, way_back: WayBack, *, resumes: bool
    ) -> list[str]:
        """Name the differences of the two topics. Raise OperationError if the destination is unsuitable."""
        existing = destination.topic
        name = existing.name
        is_same_cluster = self.receiver.cluster.cluster_id == self.source.cluster.cluster_id
        if is_same_cluster and name == topic.name and existing.topic_id == topic.topic_id:
            raise invalid(
                f"{name} would be copied onto itself",
                "Name another cluster by --to, or another topic by --as.",
            )

        partitions = len(topic.partitions)
        has_records = any(destination.ranges.values())
        may_grow = self.options.follow and (resumes or way_back.offsets or not has_records)
        if len(existing.partitions) < partitions and not may_grow:
            reason = f"the destination {name} has fewer partitions than the source"
            advice = shell_safe(
                t"Run `kraft topics alter {name} --partitions {partitions}` there, or use `kraft replay`."
            )
            raise OperationError(FailureKind.CONFLICT, reason, advice)
        require_online(name, destination.offline)

        notes = []
        if way_back.offsets and not resumes:
            notes += check_old_topic(destination, way_back.offsets, append=self.options.append)
        elif has_records and not resumes and not self.options.append:
            reason = f"the destination {name} has records that a copy of this topic and filter did not write"
            if way_back.doubt:
                reason += f"; {way_back.doubt}"
            raise OperationError(FailureKind.CONFLICT, reason, "Pass --append to add to them.")
        if len(existing.partitions) < partitions:
            notes.append(f"the destination grows to the source's {partitions} partitions")
        if len(existing.partitions) > partitions:
            notes.append("with its additional partitions, new records of a key may go to another partition")
        source_configs = await Admin(self.source.cluster).effective_configs(topic.name, INHERITED_KEYS)
        destination_configs = await Admin(self.receiver.cluster).effective_configs(name, INHERITED_KEYS)
        return notes + notes_on_existing(source_configs, destination_configs)
