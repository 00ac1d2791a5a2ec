"""Finds offsets by timestamp, in steps (see `logstore.steps`).

A search decodes records, and scans a whole segment if its time index is empty. An intact batch whose
records cannot be decoded matches by its header's timestamp. The answer is then the batch's first offset, so a
consumer that starts there misses no record.

Source: `UnifiedLog.fetchOffsetByTimestamp`, `LogSegment.findOffsetByTimestamp`.
"""

import contextlib
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.kernels.cursor import RecordCursor
from kafkawire.kernels.search import seek
from kafkawire.records import BatchHeader
from kafkawire.steps import take_while
from logstore.content import LogContent
from logstore.segments.indexes import NO_TIMESTAMP
from logstore.segments.segment import Segment
from logstore.segments.segments import Segments
from logstore.segments.stored_records import Kernel, walk_records
from logstore.steps import LogSteps


class TimestampOffset(NamedTuple):
    """A record's timestamp (ms), its offset and the leader epoch of its batch."""

    timestamp: int
    offset: int
    epoch: int


TimeSearch = LogSteps[TimestampOffset | None]


def find_by_time(content: LogContent, timestamp: int, up_to: int) -> TimeSearch:
    """See `Log.offset_for_time`."""
    return _restarting(
        content,
        lambda: _first_at_or_after(content.segments, timestamp, start=content.local_start, up_to=up_to),
    )


def find_max_timestamp(content: LogContent, up_to: int) -> TimeSearch:
    """See `Log.max_timestamp`."""

    def search() -> TimeSearch:
        # As in Kafka, a log emptied by DeleteRecords names its latest record until the segment is deleted.
        emptied = content.local_start == content.end_offset
        start = content.segments.first_offset if emptied else content.local_start
        return _first_with_max_timestamp(content.segments, start=start, up_to=up_to)

    return _restarting(content, search)


def _restarting(content: LogContent, search: Callable[[], TimeSearch]) -> TimeSearch:
    """Run a search, and start it again if segments are truncated, replaced or deleted between two steps."""

    def layout() -> tuple[int, int, int]:
        return content.truncations, content.replacements, content.segments.first_offset

    def is_unchanged() -> bool:
        return layout() == before

    while True:
        before = layout()
        done = yield from take_while(search(), is_unchanged)
        if done is not None:
            return done.result


def _first_at_or_after(segments: Segments, timestamp: int, *, start: int, up_to: int) -> TimeSearch:
    """The first record in [start, up_to) that is not older than `timestamp`; None if there is none.

    Raises StorageError, KafkaError.
    """
    for segment in segments.all:
        if segment.base_offset >= up_to:
            return None
        largest, _ = segment.largest_timestamp
        found = None
        # The index has no timestamp if producers omitted the max timestamp from their headers.
        if segment.next_offset > start and (largest >= timestamp or largest == NO_TIMESTAMP):
            found = yield from _first_in(segment, timestamp, start)
            segments.keep_warm(segment)
        for damage in segment.damage:
            is_earlier = max(start, damage.start) < min(damage.end, up_to if found is None else found.offset)
            if is_earlier and damage.is_located and damage.largest_timestamp >= timestamp:
                raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"the batch at offset {damage.start} is damaged")
        if found is not None:
            return found if found.offset < up_to else None
    return None


def _first_in(segment: Segment, timestamp: int, start: int) -> TimeSearch:
    yield from _confirm_time_index(segment, timestamp)
    position = yield from segment.at_hand(partial(_position_before, segment, timestamp, start))
    end = segment.size
    while position < end and (batches := (yield from segment.next_headers(position))):
        for at, header in batches:
            if header.largest_timestamp >= timestamp:
                batch = yield from segment.at_hand(partial(segment.read_batch, at, header))
                if found := (yield from first_in_batch(header, batch, timestamp, start)):
                    return found
            position = at + header.size
            yield None
    return None


def _confirm_time_index(segment: Segment, timestamp: int) -> LogSteps[None]:
    """Rebuild the indexes if the batches contradict an entry that a search for `timestamp` relies on."""
    with contextlib.suppress(KafkaError):  # the search itself fails if its answer depends on the damage
        for entry in (yield from segment.at_hand(lambda: segment.indexes.times.around(timestamp))):
            if not (yield from segment.at_hand(partial(_is_true_entry, segment, *entry))):
                segment.rebuild_indexes()
                return


def _is_true_entry(segment: Segment, timestamp: int, offset: int) -> bool:
    """Whether the batch that ends at `offset` is the first with this timestamp. Raises KafkaError."""
    for position, header in segment.scan(segment.position_before(offset)):
        if header.last_offset >= offset or header.largest_timestamp >= timestamp:
            if (header.largest_timestamp, header.last_offset) == (timestamp, offset):
                return True
            segment.read_batch(position, header)  # only an intact batch refutes the index
            return False
    return True  # the batch is missing, which is no fault of the index


def first_in_batch(header: BatchHeader, batch: bytes, timestamp: int, start: int) -> TimeSearch:
    """The batch's first record from `start` on that is not older than `timestamp`."""
    found = None
    if header.log_append_time and header.max_timestamp < timestamp:
        return None
    least_delta = None if header.log_append_time else timestamp - header.base_timestamp

    def find(cursor: RecordCursor) -> bool:
        nonlocal found
        if seek(cursor, start - header.base_offset, least_delta):
            offset = header.base_offset + cursor.offset_delta
            found = TimestampOffset(_timestamp_of(header, cursor), offset, header.partition_leader_epoch)
        return found is not None

    if not (yield from _walk(header, batch, find)):
        offset = max(header.base_offset, start)
        return TimestampOffset(header.largest_timestamp, offset, header.partition_leader_epoch)
    return found


def _walk(header: BatchHeader, batch: bytes, kernel: Kernel) -> LogSteps[bool]:
    """Walk the records; return False if they cannot be decoded."""
    try:
        yield from walk_records(header, batch, kernel)
    except KafkaError:
        return False
    return True


def _timestamp_of(header: BatchHeader, cursor: RecordCursor) -> int:
    return header.max_timestamp if header.log_append_time else header.base_timestamp + cursor.timestamp_delta


def _position_before(segment: Segment, timestamp: int, start: int) -> int:
    """A batch position from `start` on that skips no batch with the timestamp.

    If timestamps increase, the match is near: both indexes have entries for the same batches.
    """
    position = 0
    if segment.largest_timestamp[0] != NO_TIMESTAMP:
        reached = segment.indexes.times.reached(timestamp)
        position = segment.position_before(segment.next_offset if reached is None else reached)
    return max(position, segment.locate(start)) if start > segment.base_offset else position


def _first_with_max_timestamp(segments: Segments, *, start: int, up_to: int) -> TimeSearch:
    """The first of the records with the largest timestamp in [start, up_to); None if there is none.

    Raises StorageError, KafkaError.
    """
    best = NO_TIMESTAMP
    for segment in segments.all:
        if segment.next_offset > start and segment.base_offset < up_to:
            best = max(best, (yield from _largest_between(segment, start, up_to)))
            if segment.loaded:
                segments.keep_warm(segment)
    if best == NO_TIMESTAMP:
        return None
    return (yield from _first_at_or_after(segments, best, start=start, up_to=up_to))


def _largest_between(segment: Segment, start: int, up_to: int) -> LogSteps[int]:
    timestamp, offset = segment.largest_timestamp
    if timestamp == NO_TIMESTAMP:
        position = yield from segment.at_hand(partial(segment.locate, start))
        return (yield from _largest_from(segment, position, start, up_to))
    if offset >= up_to:
        # The index covers all but the batches after its last entry.
        position = yield from segment.at_hand(partial(segment.position_before, up_to))
        known = segment.indexes.times.largest_before(up_to)
        timestamp = max(known, (yield from _largest_from(segment, position, segment.base_offset, up_to)))
    is_reached = partial(_is_reached_from, segment, timestamp, start)
    if segment.base_offset < start and not (yield from segment.at_hand(is_reached)):
        position = yield from segment.at_hand(partial(segment.locate, start))
        return (yield from _largest_from(segment, position, start, up_to))
    return timestamp


def _is_reached_from(segment: Segment, timestamp: int, start: int) -> bool:
    """Whether the first batch with the timestamp is at or after `start`, and so not deleted."""
    for _, header in segment.scan(_position_before(segment, timestamp, segment.base_offset)):
        if header.largest_timestamp >= timestamp:
            return header.base_offset >= start
    return False


def _largest_from(segment: Segment, position: int, start: int, up_to: int) -> LogSteps[int]:
    largest = NO_TIMESTAMP
    while batches := (yield from segment.next_headers(position)):
        for at, header in batches:
            if header.next_offset > up_to:
                return largest
            if header.base_offset < start:
                batch = yield from segment.at_hand(partial(segment.read_batch, at, header))
                largest = max(largest, (yield from largest_in_batch(header, batch, start)))
            else:
                largest = max(largest, header.largest_timestamp)
            position = at + header.size
            yield None
    return largest


def largest_in_batch(header: BatchHeader, batch: bytes, start: int) -> LogSteps[int]:
    """The largest timestamp of the batch's records from `start` on."""
    largest = NO_TIMESTAMP

    def note(cursor: RecordCursor) -> None:
        nonlocal largest
        later = None
        while seek(cursor, start - header.base_offset, later):
            largest = max(largest, _timestamp_of(header, cursor))
            later = cursor.timestamp_delta + 1

    return largest if (yield from _walk(header, batch, note)) else header.largest_timestamp
