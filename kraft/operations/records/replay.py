"""Writes the matches of a search again. Keys, values and headers keep their bytes."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import aclosing
from typing import Final

import msgspec
from msgspec.structs import replace

from kraft.client.admin import Admin
from kraft.client.producing.outbox import ignore
from kraft.operations.errors import FAILURES, FailureKind, OperationError
from kraft.operations.records.decoding.decoders import FoundRecord
from kraft.operations.records.known_topics import known_topic
from kraft.operations.records.producing import ProduceReport, RecordDraft, TopicWriter
from kraft.operations.records.query import RecordQuery
from kraft.operations.records.scanning.merge import Match
from kraft.operations.records.scanning.ranges import format_cursor, parse_cursor, require_online
from kraft.operations.records.scanning.scan import TopicScan, payload_size
from kraft.operations.target import Target
from kraft.operations.topics.lookup import refuse_internal, select_partitions

SAMPLE_RECORDS: Final = 5
_SAMPLE_TEXT: Final = 500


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


async def plan_replay(
    target: Target,
    query: RecordQuery,
    destination: str,
    *,
    keep_partitions: bool = False,
    keep_timestamps: bool = False,
    on_progress: Callable[[TopicScan], None] = ignore,
) -> ReplayPlan:
    """Count the matches. Within one topic, records keep their partitions; otherwise their keys decide."""
    receiving = await known_topic(target, destination)
    refuse_internal(receiving)
    query = replace(query, follow=False, max_text=_SAMPLE_TEXT)
    scan = await TopicScan.prepare(target, query)
    require_online(query.topic, scan.resolved.offline)
    ranges: dict[int, range] = {}
    sample, size = list[Match](), 0
    async with aclosing(scan.matches()) as steps:
        async for matches in steps:
            sample += matches[: SAMPLE_RECORDS - len(sample)]
            size += payload_size(matches)
            for partition, record in matches:
                known = ranges.get(partition, range(record.offset, record.offset))
                ranges[partition] = range(min(known.start, record.offset), max(known.stop, record.offset + 1))
            on_progress(scan)
    if keep_partitions:
        select_partitions(receiving, ranges)
    notes = scan.resolved.notes + scan.warnings + await _notes_on_compaction(target, destination)
    if scan.cursor and scan.matched != query.last:
        notes += (
            f"the search stopped after {scan.done:,} of {scan.total:,} offsets; the rest is not replayed",
        )
    return ReplayPlan(
        replace(query, cursor=format_cursor(ranges), last=None, newest_first=False, max_seconds=None),
        scan.resolved.topic.topic_id.hex(),
        destination,
        keep_partitions or destination == query.topic,
        keep_timestamps,
        scan.matched,
        size,
        await scan.decoder.decode(sample),
        notes,
    )


async def _notes_on_compaction(target: Target, name: str) -> tuple[str, ...]:
    effect = "each replayed record replaces the newest value of its key"
    try:
        configs = await Admin(target.cluster).effective_configs(name, ["cleanup.policy"])
    except FAILURES:  # a login that may write need not have the right to describe configs
        return (f"the configs of {name} cannot be read; in a compacted topic, {effect}",)
    return (f"{name} is compacted: {effect}",) if "compact" in configs.get("cleanup.policy", "") else ()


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
    async with TopicWriter(target, plan.destination, rate) as writer, aclosing(scan.matches()) as steps:
        async for matches in steps:
            for partition, record in matches:
                kept_partition = partition if plan.keep_partitions else None
                timestamp = record.timestamp if plan.keep_timestamps else None
                await writer.send(
                    RecordDraft(record.value, record.key, tuple(record.headers), kept_partition, timestamp)
                )
            on_progress(scan)
        if scan.matched < plan.count:
            reason = f"only {scan.matched:,} of the {plan.count:,} previewed records are left"
            raise OperationError(FailureKind.CONFLICT, reason, "Check the topic's retention and compaction.")
    return writer.report
