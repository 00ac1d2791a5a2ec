"""Writes the matches of a search again. Keys and values keep their bytes, and by default headers too."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import aclosing
from fnmatch import fnmatchcase
from typing import Final

import msgspec
from msgspec.structs import replace

from kraft.admin.operations.errors import FailureKind, OperationError, invalid
from kraft.admin.operations.records.decoding.decoders import FoundRecord
from kraft.admin.operations.records.known_topics import known_topic
from kraft.admin.operations.records.producing import ProduceReport, RecordDraft, TopicWriter
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.repeats import RepeatCheck
from kraft.admin.operations.records.scanning.merge import Match
from kraft.admin.operations.records.scanning.ranges import format_cursor, parse_cursor, require_online
from kraft.admin.operations.records.scanning.scan import TopicScan, payload_size
from kraft.admin.operations.records.write_checks import WriteCheck
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import refuse_internal, select_partitions
from kraft.client.producing.outbox import ignore
from kraft.client.producing.partitioners import Partitioner

SAMPLE_RECORDS: Final = 5
_SAMPLE_TEXT: Final = 500


class HeaderChanges(msgspec.Struct, frozen=True):
    """Headers to `drop`, by names or a shell's patterns, and headers to `add` afterwards."""

    drop: tuple[str, ...] = ()
    add: tuple[tuple[str, str], ...] = ()

    def applied(self, headers: Iterable[tuple[str, bytes | None]]) -> tuple[tuple[str, bytes | None], ...]:
        """The headers of a replayed record."""
        kept = (each for each in headers if not any(_fits(each[0], pattern) for pattern in self.drop))
        return (*kept, *((name, text.encode()) for name, text in self.add))


_UNCHANGED: Final = HeaderChanges()


def _fits(name: str, pattern: str) -> bool:
    return name == pattern or fnmatchcase(name, pattern)


class ReplayPlan(msgspec.Struct, frozen=True):
    """The `count` records to replay, with `size` bytes of keys and values.

    The cursor of `query` fixes the offsets, so records that arrive after the preview are not replayed.
    """

    query: RecordQuery
    topic_id: str
    destination: str
    keep_partitions: bool
    keep_timestamps: bool
    count: int
    size: int
    sample: tuple[FoundRecord, ...]
    notes: tuple[str, ...]
    partitioner: Partitioner = Partitioner.MURMUR2
    header_changes: HeaderChanges = _UNCHANGED


class _Selection:
    """The offsets and the size of the matches so far, and the patterns that have fitted no header."""

    def __init__(self, dropped: Iterable[str]) -> None:
        self.ranges: dict[int, range] = {}
        self.sample: list[Match] = []
        self.size = 0
        self.idle_patterns = list(dropped)

    def add(self, matches: list[Match]) -> None:
        self.sample += matches[: SAMPLE_RECORDS - len(self.sample)]
        self.size += payload_size(matches)
        for partition, record in matches:
            known = self.ranges.get(partition, range(record.offset, record.offset))
            self.ranges[partition] = range(
                min(known.start, record.offset), max(known.stop, record.offset + 1)
            )
        if self.idle_patterns:
            names = {name for _, record in matches for name, _ in record.headers}
            self.idle_patterns = [
                each for each in self.idle_patterns if not any(_fits(name, each) for name in names)
            ]

    @property
    def notes(self) -> tuple[str, ...]:
        return tuple(f"no record has a header {each!r} to drop" for each in self.idle_patterns if self.ranges)


async def plan_replay(
    target: Target,
    query: RecordQuery,
    destination: str,
    *,
    keep_partitions: bool = False,
    keep_timestamps: bool = False,
    partitioner: Partitioner | None = None,
    header_changes: HeaderChanges = _UNCHANGED,
    on_progress: Callable[[TopicScan], None] = ignore,
) -> ReplayPlan:
    """Count the matches. Keys decide the partitions, except within one topic and without a `partitioner`."""
    if keep_partitions and partitioner:
        raise invalid("kept partitions and a partitioner cannot be used together", "Pass one of them.")
    keep_partitions |= destination == query.topic and not partitioner
    partitioner = partitioner or Partitioner.MURMUR2
    receiving = await known_topic(target, destination)
    refuse_internal(receiving)
    query = replace(query, follow=False, max_text=_SAMPLE_TEXT)
    scan = await TopicScan.prepare(target, query)
    require_online(query.topic, scan.resolved.offline)
    check = await WriteCheck.prepare(target, destination, partitioner)
    repeats = RepeatCheck(query.topic, destination, keep_timestamps=keep_timestamps)
    found = _Selection(header_changes.drop)
    async with aclosing(scan.matches()) as steps:
        async for matches in steps:
            found.add(matches)
            for each in matches:
                repeats.see(each)
                if destination != query.topic or keep_timestamps or not keep_partitions:
                    check.see(_draft(each, keep_partitions, keep_timestamps))
            on_progress(scan)
    if keep_partitions:
        select_partitions(receiving, found.ranges)
    notes = scan.resolved.notes + scan.warnings + found.notes + _notes_on_compaction(check, destination)
    return ReplayPlan(
        replace(query, cursor=format_cursor(found.ranges), last=None, newest_first=False, max_seconds=None),
        scan.resolved.topic.topic_id.hex(),
        destination,
        keep_partitions,
        keep_timestamps,
        scan.matched,
        found.size,
        await scan.decoder.decode(found.sample),
        notes + await check.finish() + await repeats.finish(target) + _notes_on_rest(scan),
        partitioner,
        header_changes,
    )


def _draft(
    match: Match, keep_partition: bool, keep_timestamp: bool, changes: HeaderChanges = _UNCHANGED
) -> RecordDraft:
    partition, (_, timestamp, key, value, headers) = match
    return RecordDraft(
        value,
        key,
        tuple(headers) if changes is _UNCHANGED else changes.applied(headers),
        partition if keep_partition else None,
        timestamp if keep_timestamp else None,
    )


def _notes_on_rest(scan: TopicScan) -> tuple[str, ...]:
    if not scan.cursor or scan.matched == scan.decoder.query.last:
        return ()
    return (f"the search stopped after {scan.done:,} of {scan.total:,} offsets; the rest is not replayed",)


def _notes_on_compaction(check: WriteCheck, name: str) -> tuple[str, ...]:
    effect = "each replayed record replaces the newest value of its key"
    if not check.configs:
        return (f"the configs of {name} cannot be read; in a compacted topic, {effect}",)
    return (f"{name} is compacted: {effect}",) if check.is_compacted else ()


async def apply_replay(
    target: Target,
    plan: ReplayPlan,
    *,
    rate: float | None = None,
    on_progress: Callable[[TopicScan], None] = ignore,
) -> ProduceReport:
    """Write the plan's records, oldest first. An OperationError says how many records were written."""
    query = plan.query
    if query.cursor is None:
        return ProduceReport(plan.destination, 0, ())
    scan = await TopicScan.prepare(target, query)
    require_online(query.topic, scan.resolved.offline)
    if (scan.resolved.topic.topic_id.hex(), scan.resolved.ranges) != (
        plan.topic_id,
        parse_cursor(query.cursor),
    ):
        reason = f"records of {query.topic} were deleted after the preview"
        raise OperationError(FailureKind.CONFLICT, reason, "Preview the replay again.")
    async with (
        TopicWriter(target, plan.destination, rate, plan.partitioner) as writer,
        aclosing(scan.matches()) as steps,
    ):
        async for matches in steps:
            for each in matches:
                await writer.send(
                    _draft(each, plan.keep_partitions, plan.keep_timestamps, plan.header_changes)
                )
            on_progress(scan)
        if scan.matched < plan.count:
            reason = f"only {scan.matched:,} of the {plan.count:,} previewed records are left"
            raise OperationError(FailureKind.CONFLICT, reason, "Check the topic's retention and compaction.")
    return writer.report
