"""Resolves a query to a range of offsets in each partition. A cursor is such ranges as text."""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from kraft.admin.operations.errors import FailureKind, OperationError, invalid
from kraft.admin.operations.records.known_topics import known_topic
from kraft.admin.operations.records.query import RecordPosition, RecordQuery
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import select_partitions
from kraft.admin.operations.topics.offsets import EARLIEST, LATEST, checked_offsets, list_offsets
from kraft.client.cluster import CachedTopic

HIDDEN: Final = "an open transaction hides"
_LIKE_TIME: Final = 19_700_101
"""A number from here on may be a date or a timestamp."""


class TopicRanges(NamedTuple):
    """The offsets to read by partition. Partitions without a responding leader are `offline`."""

    topic: CachedTopic
    ranges: dict[int, range]
    ends: dict[int, int]
    """The offsets up to which a fetch can read at once. A range may reach further, behind a transaction."""
    offline: tuple[int, ...]
    notes: tuple[str, ...]


async def resolve_ranges(target: Target, query: RecordQuery) -> TopicRanges:
    """Look up the query's positions, and clamp them to the logs; raises OperationError."""
    topic = await known_topic(target, query.topic)
    resumed = None if query.cursor is None else parse_cursor(query.cursor)
    wanted = select_partitions(topic, resumed or query.partitions)
    earliest = await list_offsets(target, [topic], EARLIEST, partitions=wanted)
    firsts = {
        partition: offset for (_, partition), offset in (earliest.offsets or earliest.complete()).items()
    }
    online = sorted(firsts)
    offline = tuple(sorted(partition for _, partition in earliest.failures))
    # The high watermarks come first. A later stable offset can then be lower only by an open transaction.
    highs = await offsets_at(target, topic, online, LATEST)
    stable = highs if query.uncommitted else await offsets_at(target, topic, online, LATEST, stable=True)
    stable = {partition: min(offset, highs[partition]) for partition, offset in stable.items()}
    # A tail reads on from the stable offsets, and so needs no wait.
    ends = stable if query.stable_only or query.follow else highs

    def offsets_of(position: RecordPosition, latest: Mapping[int, int]) -> Mapping[int, int]:
        if position.kind == "before_end":
            return {partition: end - position.value for partition, end in latest.items()}
        if position.kind in ("end", "time", "first_since"):
            return latest
        return dict.fromkeys(online, position.value)

    asked = resumed
    if asked is None:
        _refuse_time_as_offset(query, max(highs.values(), default=0))
        starts = dict(offsets_of(query.start, ends))
        # Only a start has an offset. Records from before `until` may lie anywhere behind it.
        if query.start.kind in ("time", "first_since"):
            starts |= await offsets_from_time(target, topic, online, query.start.value)
        stops = offsets_of(query.until, highs)
        asked = {partition: range(starts[partition], stops[partition]) for partition in online}
    ranges = {}
    for partition in online:
        span = asked[partition]
        ranges[partition] = range(max(span.start, firsts[partition]), min(span.stop, ends[partition]))
    notes = [
        f"{topic.name}-{partition} was not read: {error.reason}"
        for (_, partition), error in earliest.failures.items()
    ]
    if query.stable_only and not query.follow:
        notes += [
            f"{HIDDEN} {topic.name}-{partition} from offset {stable[partition]} on"
            for partition in online
            if stable[partition] < min(asked[partition].stop, highs[partition])
        ]
    notes += _notes_on_positions(query, max(highs.values(), default=0))
    return TopicRanges(topic, ranges, stable, offline, tuple(notes))


async def offsets_from_time(
    target: Target, topic: CachedTopic, partitions: Iterable[int], time_ms: int
) -> dict[int, int]:
    """The offset of the first record from that time on, in each partition that has such a record."""
    keys = [(topic.name, partition) for partition in partitions]
    found = await checked_offsets(target, [topic], max(0, time_ms), keys)
    return {partition: offset for (_, partition), offset in found.items() if offset >= 0}


def _refuse_time_as_offset(query: RecordQuery, end: int) -> None:
    for bound in (query.start, query.until):
        if bound.kind == "offset" and bound.value > end and bound.value >= _LIKE_TIME:
            raise invalid(
                f"offset {bound.value} is beyond the end of {query.topic}",
                "A bare number is an offset. Write a time like 2025-01-31 or @1700000000000.",
            )


def _notes_on_positions(query: RecordQuery, end: int) -> Iterator[str]:
    start = query.start
    until = query.until
    if start.kind == "offset" and start.value > end:
        yield f"offset {start.value} is beyond the end of {query.topic}"
    sign = {"offset": 1, "time": 1, "before_end": -1}.get(start.kind)
    if sign and start.kind == until.kind and sign * start.value >= sign * until.value:
        yield "the range is empty: it does not end after its start"


async def offsets_at(
    target: Target, topic: CachedTopic, partitions: Iterable[int], timestamp: int, *, stable: bool = False
) -> dict[int, int]:
    """The offsets of all the partitions. With `stable`, LATEST is the last stable offset."""
    keys = [(topic.name, partition) for partition in partitions]
    found = await list_offsets(target, [topic], timestamp, partitions=keys, committed_only=stable)
    return {partition: offset for (_, partition), offset in found.complete().items()}


def require_online(topic: str, offline: Iterable[int]) -> None:
    """Raise OperationError if any partition is offline."""
    if names := ", ".join(f"{topic}-{partition}" for partition in offline):
        raise OperationError(FailureKind.UNAVAILABLE, f"no leader serves {names}", "See `kraft doctor`.")


def format_cursor(ranges: Mapping[int, range]) -> str | None:
    """Write ranges like `0:5-100,2:0-7`. Returns None if all ranges are empty."""
    return (
        ",".join(
            f"{partition}:{span.start}-{span.stop}" for partition, span in sorted(ranges.items()) if span
        )
        or None
    )


def parse_cursor(cursor: str) -> dict[int, range]:
    """Read the text of `format_cursor`; raises OperationError."""
    ranges = {}
    for part in cursor.split(","):
        found = re.fullmatch(r"([0-9]{1,9}):([0-9]{1,19})-([0-9]{1,19})", part)
        if found is None:
            raise invalid("the cursor is malformed", "Pass the cursor of an earlier search.")
        ranges[int(found[1])] = range(int(found[2]), int(found[3]))
    return ranges
