"""Resolves a query to a range of offsets in each partition. A cursor is such ranges as text."""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from kraft.admin.operations.errors import FailureKind, OperationError, invalid
from kraft.admin.operations.records.known_topics import known_topic
from kraft.admin.operations.records.query import END, RecordPosition, RecordQuery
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
    ends = highs if query.uncommitted else await offsets_at(target, topic, online, LATEST, stable=True)

    async def offsets_of(position: RecordPosition, latest: Mapping[int, int]) -> Mapping[int, int]:
        if position.kind == "time":
            found = await checked_offsets(target, [topic], max(0, position.value), earliest.offsets)
            return {
                partition: latest[partition] if offset < 0 else offset
                for (_, partition), offset in found.items()
            }
        if position.kind == "before_end":
            return {partition: end - position.value for partition, end in latest.items()}
        return latest if position == END else dict.fromkeys(online, position.value)

    starts = await offsets_of(query.start, ends)
    stops = await offsets_of(query.until, highs)
    ranges = {}
    for partition in online:
        asked = resumed[partition] if resumed else range(starts[partition], stops[partition])
        ranges[partition] = range(max(asked.start, firsts[partition]), min(asked.stop, ends[partition]))
    notes = [
        f"{topic.name}-{partition} was not read: {error.reason}"
        for (_, partition), error in earliest.failures.items()
    ]
    if not query.follow:
        notes += [
            f"{HIDDEN} {topic.name}-{partition} from offset {ends[partition]} on"
            for partition in online
            if ends[partition] < min(stops[partition], highs[partition])
        ]
    notes += _notes_on_positions(query, max(highs.values(), default=0))
    return TopicRanges(topic, ranges, ends, offline, tuple(notes))


def _notes_on_positions(query: RecordQuery, end: int) -> Iterator[str]:
    start = query.start
    until = query.until
    for bound in (start, until):
        if bound.kind == "offset" and bound.value > end and (bound is start or bound.value >= _LIKE_TIME):
            hint = "; write a time like 2025-01-31 or @1700000000000" if bound.value >= _LIKE_TIME else ""
            yield f"offset {bound.value} is beyond the end of {query.topic}{hint}"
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
