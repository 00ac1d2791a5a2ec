"""Finds offsets by timestamp in a tiered log, in steps. The spans' timestamps name the segments to read.

Each step opens the log anew, since segments may leave the disk during a search.
"""

from collections.abc import Callable, Sequence
from functools import partial

from kafkawire.records import read_header
from logstore.log import Log
from logstore.remote.reads.cached_segment import BATCHES_PER_STEP
from logstore.remote.reads.reader import RemoteReader
from logstore.remote.spans import Span
from logstore.segments.indexes import NO_TIMESTAMP
from logstore.steps import LogSteps
from logstore.time_search import TimeSearch, first_in_batch, largest_in_batch


class TieredSearch:
    """Searches below `up_to`. The steps raise as those of the local searches, and RemoteReadError."""

    def __init__(self, log: Log, reader: Callable[[], RemoteReader], up_to: int) -> None:
        self._log = log
        self._reader = reader
        self._up_to = up_to

    def offset_for_time(self, timestamp: int) -> TimeSearch:
        """See `Log.offset_for_time`."""
        log = self._log
        offset = 0
        while True:
            offset, batch = yield from log.loads.in_steps(partial(self._advance, offset, timestamp))
            if batch is not None:
                if found := (
                    yield from first_in_batch(read_header(batch), batch, timestamp, log.start_offset)
                ):
                    return found if found.offset < self._up_to else None
            elif offset >= self._up_to:
                return None
            elif offset >= log.local_start_offset:
                found = yield from log.offset_for_time(timestamp, up_to=self._up_to)
                if offset >= log.local_start_offset:
                    return found
            yield None

    def _advance(self, offset: int, timestamp: int) -> tuple[int, bytes | None]:
        """Pass over older batches. Returns the offset reached, and the batch before it if that may match."""
        offset = max(offset, self._log.start_offset)
        if offset >= self._log.local_start_offset:
            return offset, None
        reader = self._reader()
        if (span := next(reader.segments_from(offset, timestamp), None)) is None:
            return reader.local_start, None
        segment = reader.segment(span)
        end = reader.end_of(span)
        numbers = range(segment.count_below(offset), segment.count_below(end))
        for number in numbers[:BATCHES_PER_STEP]:
            header = read_header(segment.data, at := segment.positions[number])
            offset = header.next_offset
            if header.largest_timestamp >= timestamp:
                reader.finish(span)
                return offset, bytes(segment.data[at : at + header.size])
        if len(numbers) > BATCHES_PER_STEP:
            return offset, None
        reader.finish(span)
        return end, None

    def max_timestamp(self) -> TimeSearch:
        """See `Log.max_timestamp`."""
        log = self._log
        local = yield from log.max_timestamp(self._up_to)
        if (start := log.start_offset) >= log.local_start_offset:
            return local
        reader = self._reader()
        offsets = range(start, min(reader.local_start, self._up_to))
        reader.check_covers(offsets.start, offsets.stop)
        beaten = NO_TIMESTAMP if local is None else local.timestamp - 1  # the earlier record wins a tie
        largest = yield from self._largest(reader, reader.spans, offsets, beaten)
        return local if largest == beaten else (yield from self.offset_for_time(largest))

    def _largest(
        self, reader: RemoteReader, spans: Sequence[Span], offsets: range, best: int
    ) -> LogSteps[int]:
        """A span's timestamp is only an upper bound, since its record may be truncated or deleted."""
        for span in sorted(spans, key=lambda span: -span.max_timestamp):
            within = range(max(offsets.start, span.base_offset), min(offsets.stop, span.next_offset))
            if not within or span.max_timestamp <= best:
                continue
            if span.height:
                children = yield from self._log.loads.in_steps(partial(reader.children, span))
                best = yield from self._largest(reader, children, offsets, best)
            else:
                best = max(best, (yield from self._largest_in_segment(reader, span, within)))
        return best

    def _largest_in_segment(self, reader: RemoteReader, span: Span, offsets: range) -> LogSteps[int]:
        largest = NO_TIMESTAMP
        offset = offsets.start
        while offset < offsets.stop:
            scan = partial(_scan, reader, span, offset, offsets.stop)
            offset, found = yield from self._log.loads.in_steps(scan)
            if isinstance(found, bytes):
                found = yield from largest_in_batch(read_header(found), found, offsets.start)
            largest = max(largest, found)
            yield None
        reader.finish(span)
        return largest


def _scan(reader: RemoteReader, span: Span, start: int, end: int) -> tuple[int, int | bytes]:
    """The offset reached, and the largest timestamp on the way, or the batch that begins before `start`."""
    segment = reader.segment(span)
    positions = segment.positions[segment.count_below(start) : segment.count_below(end)][:BATCHES_PER_STEP]
    if not (batches := [read_header(segment.data, at) for at in positions]):
        return end, NO_TIMESTAMP
    if (first := batches[0]).base_offset < start:
        return first.next_offset, bytes(segment.data[positions[0] : positions[0] + first.size])
    return batches[-1].next_offset, max(batch.largest_timestamp for batch in batches)
