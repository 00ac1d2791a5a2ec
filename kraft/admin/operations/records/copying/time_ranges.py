"""Fits a range of time to a copy, which continues at one offset of each partition.

A time is a condition on each record, and timestamps need not be sorted. A run with `--until 12:00` must copy
a record of 11:00 that lies behind a record of 13:00, and so passes the record of 13:00. No later run can go
back for that record. The journal therefore keeps the time, and a run that wants later records is refused.

A run ends behind its last record, and not at the partition's end. With sorted timestamps it passes nothing,
and the next run may have any later time.
"""

from contextlib import aclosing
from typing import NamedTuple

from msgspec.structs import replace

from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.records.copying.journal import CopyJournal
from kraft.admin.operations.records.query import RecordPosition, RecordQuery
from kraft.admin.operations.records.scanning.ranges import format_cursor, offsets_from_time
from kraft.admin.operations.records.scanning.scan import TopicScan
from kraft.admin.operations.target import Target
from kraft.client.cluster import CachedTopic


class TrimmedRanges(NamedTuple):
    """`passes_later` says whether the ranges contain a record from the query's `until` on."""

    ranges: dict[int, range]
    passes_later: bool


async def trimmed_ranges(
    source: Target, topic: CachedTopic, query: RecordQuery, ranges: dict[int, range]
) -> TrimmedRanges:
    """End each range behind its last selected record, or else before its first record that is too new."""
    if query.until.kind != "time" or not any(ranges.values()):
        return TrimmedRanges(ranges, passes_later=False)
    first_later = await offsets_from_time(source, topic, ranges, query.until.value)
    rest = {
        partition: range(max(span.start, first_later.get(partition, span.stop)), span.stop)
        for partition, span in ranges.items()
    }
    stops = {partition: min(span.start, span.stop) for partition, span in rest.items()}
    passes_later = False
    if cursor := format_cursor(rest):
        times = RecordQuery(query.topic, start=query.start, stable_only=query.stable_only, cursor=cursor)
        scan = await TopicScan.prepare(source, times)
        has_later = set()
        async with aclosing(scan.matches()) as steps:
            async for matches in steps:
                for partition, record in matches:
                    if record.timestamp >= query.until.value:
                        has_later.add(partition)
                    else:
                        stops[partition] = record.offset + 1
                        passes_later |= partition in has_later
    trimmed = {partition: range(span.start, stops[partition]) for partition, span in ranges.items()}
    return TrimmedRanges(trimmed, passes_later)


def resumed_query(query: RecordQuery, journal: CopyJournal, key: str) -> RecordQuery:
    """The query of a run that continues a copy. Raises OperationError if it wants passed records.

    A start like "2h ago" moves on between runs, so the first run's time stays the condition.
    """
    passed_from_ms = journal.passed_from_ms.get(key)
    wants_passed = passed_from_ms is not None and query.timestamps.stop > passed_from_ms
    if wants_passed:
        raise OperationError(
            FailureKind.CONFLICT,
            f"the timestamps of {query.topic} are not sorted, and an earlier run has passed records that "
            "were too new for its --until",
            f"Continue that copy with --until @{passed_from_ms}, or copy to a new topic with --as.",
        )
    if query.start.kind != "time":
        return query
    first_ms = min(query.start.value, journal.from_ms.get(key, 0))
    return replace(query, start=RecordPosition("time", first_ms))
