"""Reads the records of a tiered log that lie below its local start.

No method waits. A method raises WouldWait for the first extent that the cache lacks, so callers use an
attempt of `Log.loads`. Every failure is a RemoteReadError: a reader is never told that a record is gone.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import islice

from kafkawire.aliases import Buffer, TopicIdPartition
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import BATCH_OVERHEAD, BatchHeader, read_header
from logstore.log import Log
from logstore.remote.extents import DamagedObjectError, Extent, read_with
from logstore.remote.reads.cached_segment import CachedSegment, RemoteFile
from logstore.remote.reads.read_cache import ReadCache
from logstore.remote.spans import Span, children
from logstore.segments.aborted import stored_from
from logstore.segments.loads import Load, RemoteReadError, WouldWait, catalog_not_loaded
from logstore.segments.slices import EMPTY_SLICE, LogSlice
from logstore.steps import RemoteLoad


class RemoteReader:
    """A log as it is in the present step. Only the records of the log's own lineage count."""

    def __init__(self, cache: ReadCache, log: Log, key: TopicIdPartition) -> None:
        if (remote := log.remote) is None:
            raise catalog_not_loaded()
        self.local_start = log.local_start_offset
        self.end_offset = log.end_offset
        self.spans = remote.spans
        self._uploaded_end = log.agreed_end(remote)
        self._start = remote.start_offset
        self._cache = cache
        self._log = log
        self._key = key

    def check_covers(self, start: int, end: int) -> None:
        """Raise RemoteReadError unless the bucket has this log's own records in [start, end)."""
        if start < self._start or end > self._uploaded_end:
            covered = f"the catalog has offsets {self._start} to {self._uploaded_end} of this log"
            raise RemoteReadError(ErrorCode.REPLICA_NOT_AVAILABLE, f"{covered}, and not {start} to {end}")

    def fetch(
        self, offset: int, max_bytes: int, up_to: int, at_least_one: bool, read_committed: bool
    ) -> tuple[LogSlice, list[tuple[int, int]] | None]:
        """As `Log.read_at_hand`, with the aborted transactions. This method needs no attempt."""

        def read() -> tuple[LogSlice, list[tuple[int, int]] | None]:
            found = self._read(offset, max_bytes, up_to, at_least_one, with_aborted=read_committed)
            if read_committed and found.size:
                return found, self.aborted_transactions(offset, found.next_offset)
            return found, none

        none: list[tuple[int, int]] | None = [] if read_committed else None
        result = self._log.loads.attempt((offset, at_least_one), read)
        return (EMPTY_SLICE._replace(awaited=result), none) if isinstance(result, Load) else result

    def read(self, offset: int, max_bytes: int, *, up_to: int) -> LogSlice:
        """See `Log.read`."""
        return self._read(offset, max_bytes, up_to, True, with_aborted=False)

    def _read(
        self, offset: int, max_bytes: int, up_to: int, at_least_one: bool, *, with_aborted: bool
    ) -> LogSlice:
        if offset >= up_to or (max_bytes < BATCH_OVERHEAD and not at_least_one):
            return EMPTY_SLICE
        for span in self.segments_from(offset):
            self._read_ahead(offset, span, with_aborted=with_aborted)
            segment = self.segment(span)
            positions = segment.positions
            first = segment.count_below(offset)
            if first < (count := segment.count_below(self.end_of(span))):
                fitting = bisect_right(positions, positions[first] + max_bytes) - 1
                stop = min(count, segment.count_below(up_to), max(fitting, first + at_least_one))
                if stop <= first:
                    return EMPTY_SLICE
                file = RemoteFile(self._cache.segments, span.content, self._key[0], positions[count])
                size = positions[stop] - positions[first]
                return LogSlice(file, positions[first], size, segment.nexts[stop - 1], is_old=True)
            self._note_gap(span, offset)
        with _local_part():  # compaction has left nothing below the local start
            return self._log.read(self.local_start, max_bytes, up_to=up_to, at_least_one=at_least_one)

    def _read_ahead(self, offset: int, span: Span, *, with_aborted: bool) -> None:
        cache = self._cache
        topic_id = self._key[0]
        count, room = cache.window(self._key, offset, span)
        with suppress(RemoteReadError):
            try:
                for next_span in islice(self.segments_from(span.next_offset), count):
                    if (room := room - next_span.content.size) < 0:
                        break
                    cache.segments.read_ahead(next_span.content, topic_id)
                    if with_aborted and next_span.aborted is not None:
                        cache.indexes.read_ahead(next_span.aborted, topic_id)
            except WouldWait as wait:
                if isinstance(wait.load, RemoteLoad):
                    wait.load.request()

    def header_at(self, offset: int) -> BatchHeader | None:
        """The header of the first batch that ends after `offset`. None if that batch is local."""
        for span in self.segments_from(offset):
            if (header := self._cache.headers.get((span.content, offset))) is None:
                segment = self.segment(span)
                if (number := segment.count_below(offset)) == len(segment.nexts):
                    self._note_gap(span, offset)
                    continue
                header = read_header(segment.data, segment.positions[number])
                self._cache.remember(span.content, offset, header)
                self.finish(span)
            if header.next_offset <= self.end_of(span):
                return header
        return None

    def aborted_transactions(self, start: int, end: int) -> list[tuple[int, int]]:
        """See `Log.aborted_transactions`. Reads only the indexes that may have such a transaction."""

        def matters(span: Span) -> bool:
            is_within = span.next_offset > start and span.base_offset < self._uploaded_end
            return is_within and span.aborted_from is not None and span.aborted_from < end

        self.check_covers(self._start, self.local_start)  # any later offset may have a marker
        found = []
        for span in self._leaves(self.spans, matters):
            for transaction in stored_from(self._index(span.aborted) if span.aborted else b"", start):
                if transaction.last_offset >= min(span.next_offset, self._uploaded_end):
                    break
                if transaction.first_offset < end:
                    found.append((transaction.producer_id, transaction.first_offset))
                if transaction.last_stable_offset >= end:
                    break
        with _local_part():
            return list(dict.fromkeys(found + self._log.aborted_transactions(start, end)))

    # -- spans ------------------------------------------------------------------------------------

    def segments_from(self, offset: int, timestamp: int | None = None) -> Iterator[Span]:
        """The remote segments that may have a batch from `offset` on, with at least this timestamp."""

        def matches(span: Span) -> bool:
            is_within = span.next_offset > offset and span.base_offset < end
            return is_within and (timestamp is None or span.max_timestamp >= timestamp)

        self.check_covers(offset, 0)
        if offset < (end := min(self.local_start, self._uploaded_end)):
            for span in self._leaves(self.spans, matches):
                if self._cache.headers.get((span.content, offset), ()) is not None:
                    yield span
        self.check_covers(offset, self.local_start)

    def _note_gap(self, span: Span, offset: int) -> None:
        """Pass over a segment that has no batch from `offset` on, so that no read needs two segments."""
        segment = self.segment(span)
        if segment.count_below(offset) == len(segment.nexts):
            self._cache.remember(span.content, offset, None)
            self.finish(span)

    def end_of(self, span: Span) -> int:
        """The offset up to which a span is served."""
        return min(span.next_offset, self.local_start, self._uploaded_end)

    def segment(self, span: Span) -> CachedSegment:
        """The batches of a remote segment. Keep them only within this step."""
        return self._cache.segments.get(span.content, self._key[0])

    def finish(self, span: Span) -> None:
        """See `ExtentCache.finish`."""
        self._cache.segments.finish(span.content)

    def children(self, span: Span) -> tuple[Span, ...]:
        """The spans of an index page."""
        try:
            return read_with(self._index, children(span))
        except DamagedObjectError as error:
            raise self._cache.indexes.report(span.content, error) from None

    def _leaves(self, spans: Sequence[Span], matches: Callable[[Span], bool]) -> Iterator[Span]:
        for span in filter(matches, spans):
            if span.height:
                yield from self._leaves(self.children(span), matches)
            else:
                yield span

    def _index(self, extent: Extent) -> Buffer:
        return self._cache.indexes.get(extent, self._key[0])


@contextmanager
def _local_part() -> Iterator[None]:
    """Keep damage of the local log from passing for the loss of a remote record."""
    try:
        yield
    except KafkaError as error:
        raise RemoteReadError(ErrorCode.KAFKA_STORAGE_ERROR, str(error)) from None
