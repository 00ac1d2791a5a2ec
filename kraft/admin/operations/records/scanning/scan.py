"""Runs a query, and yields its matches undecoded.

Kafka reads only forwards. A backward scan therefore reads windows, from the end to the beginning. The first
window is as small as the query allows, and the following windows grow to several fetches.

The offsets behind an open transaction are *held*. A forward scan yields all other records first, and then
waits for the transaction. A backward scan begins with the held offsets, and so waits first.
"""

import asyncio
import math
from collections import deque
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Final, Self

import msgspec

from kafkawire.records import DecodedRecord
from kraft.admin.operations.errors import FailureKind, OperationError, invalid, translated
from kraft.admin.operations.records.decoding.decoders import RecordDecoder
from kraft.admin.operations.records.known_topics import known_topic
from kraft.admin.operations.records.query import RecordFilter, RecordQuery
from kraft.admin.operations.records.scanning.matching import RecordMatcher
from kraft.admin.operations.records.scanning.merge import Match, TimestampMerge
from kraft.admin.operations.records.scanning.range_reader import (
    ENDLESS,
    SMALL_FETCH,
    STEP_RECORDS,
    RangePart,
    RangeReader,
    ReadTrail,
    fetch_size,
)
from kraft.admin.operations.records.scanning.ranges import (
    TopicRanges,
    format_cursor,
    require_online,
    resolve_ranges,
)
from kraft.admin.operations.target import Target
from kraft.admin.operations.units import format_size
from kraft.client.consuming.lazy_records import LazyRecords
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.sdk.reading.open_transactions import describe_held, held_back, wait_deadline

MAX_HELD_BYTES: Final = 512 * 1024 * 1024
"""Bytes of the last records, which wait in memory until the oldest record is found."""
_WINDOW_FETCHES: Final = 8
_WINDOW_MATCHES: Final = 20_000
_WAIT_STEP: Final = 0.5
"""Seconds between two steps of a scan that waits for a transaction."""
_METADATA_SECONDS: Final = 5.0
"""The interval at which a tail looks for new partitions and for the topic's deletion."""


class _Window(msgspec.Struct):
    """Offsets that are being read. `matches` keeps only the newest matches."""

    offsets: range
    matches: deque[DecodedRecord]
    first_timestamp: int | None = None
    size: int = 0


def payload_size(matches: list[Match]) -> int:
    """The bytes of keys and values."""
    return sum(len(record.key or b"") + len(record.value or b"") for _, record in matches)


class TopicScan:
    """One run of a query. `scanned` and `matched` count records; `done` and `total` count offsets."""

    def __init__(self, target: Target, decoder: RecordDecoder, resolved: TopicRanges) -> None:
        self.decoder = decoder
        self._matcher = RecordMatcher(decoder)
        self.resolved = resolved._replace(notes=self._matcher.doubts + resolved.notes)
        self.scanned = 0
        self.matched = 0
        self.total = sum(map(len, resolved.ranges.values()))
        self.following = False
        self.offline = resolved.offline
        """The partitions without a leader. A tail renews them."""
        self.is_over = False
        """Set by a caller of `sift` after its last records."""
        self.trail = ReadTrail()
        self._target = target
        query = decoder.query
        self._query = query
        self.waits_until = wait_deadline()
        """The event loop's time at which an open transaction makes the scan fail."""
        self.obstacle: str | None = None
        """Names the open transaction for which the scan is waiting."""
        self._held = {
            partition: held
            for partition, span in resolved.ranges.items()
            if (held := range(max(span.start, resolved.ends[partition]), span.stop))
        }
        readable = {
            partition: range(span.start, min(span.stop, resolved.ends[partition]))
            for partition, span in resolved.ranges.items()
        }
        first = resolved.ranges if query.is_backward else readable
        self._merge = TimestampMerge(first, backward=query.is_backward)
        self._windows: dict[int, _Window] = {}
        self._now = asyncio.get_running_loop().time
        self._deadline = self._now() + (math.inf if query.max_seconds is None else query.max_seconds)
        self._limit = query.limit or ENDLESS
        self._wanted = min(self._limit, query.last or ENDLESS)
        is_glance = self._wanted <= STEP_RECORDS and query.filter == RecordFilter()
        self._fetch_size = SMALL_FETCH if is_glance else fetch_size(len(resolved.ranges))

    @classmethod
    async def prepare(cls, target: Target, query: RecordQuery) -> Self:
        """Check the query, and look up its offsets; raises OperationError."""
        query.check()
        with translated():
            return cls(target, await RecordDecoder.load(target, query), await resolve_ranges(target, query))

    @property
    def warnings(self) -> tuple[str, ...]:
        """Notes on vanished and undecodable records so far, and at the end on conditions without effect."""
        is_over = self.scanned and (self.is_over or self.done == self.total or self.matched == self._wanted)
        unmet = self._matcher.unmet(self.matched) if is_over else ()
        waiting = () if self.obstacle is None else (f"waiting: {self.obstacle}",)
        return self.trail.losses + self.decoder.warnings + unmet + waiting

    def require_complete(self) -> None:
        """After the last step, raise OperationError if the scan may have missed a selected record."""
        if self._query.follow:
            return
        if self.trail.losses:
            raise OperationError(FailureKind.CONFLICT, self.trail.losses[0], "Read the topic again.")
        if self.decoder.warnings and not self._query.skip_undecodable:
            advice = "Supply the schema, or pass --skip-undecodable."
            raise OperationError(FailureKind.REFUSED, self.decoder.warnings[0], advice)

    @property
    def _remaining(self) -> dict[int, range]:
        """The offsets that may have further matches."""
        remaining = self._merge.remaining
        for partition, held in self._held.items():
            remaining[partition] = range(remaining.get(partition, held).start, held.stop)
        return remaining

    @property
    def done(self) -> int:
        """The number of offsets that need no more reading."""
        return self.total - sum(map(len, self._remaining.values()))

    @property
    def cursor(self) -> str | None:
        """The rest of the range, or None. With `last`, the cursor is exact only after the last records."""
        return format_cursor(self._remaining)

    @property
    def positions(self) -> dict[int, int]:
        """The offsets at which a forward scan continues."""
        remaining = self._remaining
        return {
            partition: remaining[partition].start if partition in remaining else span.stop
            for partition, span in self.resolved.ranges.items()
            if span
        }

    async def matches(self) -> AsyncGenerator[list[Match]]:
        """Yield lists of matches: at least one list, and about two a second. Raises OperationError."""
        query = self._query
        phases = [self._last if query.last and not query.newest_first else self._range]
        with translated():
            for phase in [*phases, self._tail] if query.follow else phases:
                async with aclosing(phase()) as steps:
                    async for matches in steps:
                        yield matches
                        await asyncio.sleep(0)

    def lift_limit(self) -> None:
        """Go on beyond the query's `limit`, for a caller that discards some matches and counts by itself."""
        self._limit = ENDLESS
        self._wanted = self._query.last or ENDLESS

    async def sift(self, records: list[DecodedRecord]) -> list[DecodedRecord]:
        """Filter and count records that the caller has read, in place of `matches`."""
        passing = await self._matcher.matches(records)
        self.scanned += len(records)
        self.matched += len(passing)
        return passing

    def _reader(self, size: int) -> aclosing[RangeReader]:
        return aclosing(
            RangeReader(
                self._target, self.resolved.topic, size, self.trail, uncommitted=self._query.uncommitted
            )
        )

    async def _range(self) -> AsyncGenerator[list[Match]]:
        async with self._reader(self._fetch_size) as reader:
            while True:
                matches = self._merge.release(min(STEP_RECORDS, self._wanted - self.matched))
                self.matched += len(matches)
                yield matches
                # A search that has not advanced continues, so that following the cursors always ends.
                done = self.done
                if (
                    self.matched == self._wanted
                    or done == self.total
                    or (done and self._now() >= self._deadline)
                ):
                    return
                if self._held and (self._query.is_backward or not self._merge.remaining):
                    await self._wait_for_transactions()
                elif len(matches) < STEP_RECORDS:
                    await (self._read_backward if self._query.is_backward else self._read_forward)(reader)

    async def _wait_for_transactions(self) -> None:
        """Wait for one step, and take the held offsets that have become readable. Raises OperationError."""
        cluster = self._target.cluster
        name = self.resolved.topic.name
        ends = {TopicPartition(name, partition): held.stop for partition, held in self._held.items()}
        began = self._now()
        stable = await held_back(cluster, ends, min(began + _WAIT_STEP, self.waits_until))
        self._deadline += self._now() - began  # `max_seconds` limits the search, and not this wait
        freed = {}
        for key, end in ends.items():
            held = self._held[key.partition]
            if readable := range(held.start, stable.get(key, end)):
                freed[key.partition] = readable
                self._held[key.partition] = range(readable.stop, end)
        self._held = {partition: held for partition, held in self._held.items() if held}
        if not self._query.is_backward:
            self._merge.extend(freed)
        if freed:
            self.obstacle = None
        elif self._now() >= self.waits_until:
            raise OperationError(
                FailureKind.UNAVAILABLE,
                await describe_held(cluster, stable),
                "See `kraft transactions list --open`. --stable-only reads only the records before it.",
            )
        elif self.obstacle is None:
            self.obstacle = await describe_held(cluster, stable)

    async def _last(self) -> AsyncGenerator[list[Match]]:
        held = []
        size = 0
        async with aclosing(self._range()) as steps:
            async for matches in steps:
                if matches:
                    held.append(matches[::-1])
                    size += payload_size(matches)
                if size > MAX_HELD_BYTES:
                    reason = f"the last {self._wanted:,} records exceed {format_size(MAX_HELD_BYTES)}"
                    raise invalid(reason, "Ask for fewer records, or start at a time or an offset.")
                yield []
        while held:
            yield held.pop()

    async def _tail(self) -> AsyncGenerator[list[Match]]:
        query = self._query
        require_online(query.topic, self.resolved.offline)
        ends = self.resolved.ends
        first_offset = query.start.value if query.start.kind == "offset" else 0
        count = len(self.resolved.topic.partitions)
        checked_at = self._now()
        self.following = True
        async with self._reader(fetch_size(len(ends))) as reader:
            await reader.follow(ends)
            while reader.unread and self.matched < self._limit and self._now() < self._deadline:
                yield []
                for part in await reader.poll():
                    for records in part.steps():
                        matches = await self._filtered(records)
                        if records.offset(0) < first_offset:  # the start lay beyond the end
                            matches = [record for record in matches if record.offset >= first_offset]
                        del matches[self._limit - self.matched :]
                        self.matched += len(matches)
                        yield [(part.partition, record) for record in matches]
                if self._now() > checked_at + _METADATA_SECONDS:
                    known = await self._partitions_of_tail()
                    checked_at = self._now()
                    if not query.partitions:
                        for partition in range(count, known):
                            reader.read(partition, range(ENDLESS))
                    count = max(count, known)

    async def _partitions_of_tail(self) -> int:
        """Count the topic's partitions, and renew `offline`. Raises OperationError for another topic."""
        query = self._query
        topic = await known_topic(self._target, query.topic)
        if topic.topic_id != self.resolved.topic.topic_id:
            reason = f"topic {query.topic!r} was deleted and created again"
            raise OperationError(FailureKind.CONFLICT, reason, "Follow the new topic.")
        self.offline = tuple(
            partition.index
            for partition in topic.partitions
            if partition.leader < 0 and (not query.partitions or partition.index in query.partitions)
        )
        return len(topic.partitions)

    async def _read_forward(self, reader: RangeReader) -> None:
        merge = self._merge
        for partition in merge.unread.keys() - reader.unread.keys():
            reader.read(partition, merge.unread[partition])
        reader.pause(partition for partition, waiting in merge.waiting.items() if waiting)
        for part in await reader.poll():
            matches = []
            reached = None
            for records in part.steps():
                matches += await self._filtered(records)
                reached = records[-1].timestamp
            merge.add(part.partition, part.covered, matches, reached)

    async def _read_backward(self, reader: RangeReader) -> None:
        for partition, unread in self._merge.unread.items():
            if unread and partition not in reader.unread and not self._merge.waiting[partition]:
                offsets = unread[-self._window_length(partition) :]
                self._windows[partition] = _Window(offsets, deque(maxlen=min(self._wanted, _WINDOW_MATCHES)))
                reader.read(partition, offsets)
        for part in await reader.poll():
            await self._fill(self._windows[part.partition], part)

    def _window_length(self, partition: int) -> int:
        previous = self._windows.get(partition)
        if previous is None:
            return min(self._wanted, STEP_RECORDS) // len(self._merge.unread) + 2
        growth = min(8, _WINDOW_FETCHES * self._fetch_size / max(1, previous.size))
        return math.ceil(len(previous.offsets) * growth)

    async def _fill(self, window: _Window, part: RangePart) -> None:
        window.size += part.size
        matches = window.matches
        for records in part.steps():
            matches += await self._filtered(records)
            if window.first_timestamp is None:
                window.first_timestamp = records[0].timestamp
        if part.covered.stop < window.offsets.stop:
            return
        covered = window.offsets
        reached = window.first_timestamp
        if len(matches) == matches.maxlen:  # the next window finds the dropped matches again
            covered = range(matches[0].offset, covered.stop)
            reached = matches[0].timestamp
        self._merge.add(part.partition, covered, matches, reached)

    async def _filtered(self, records: LazyRecords) -> list[DecodedRecord]:
        await asyncio.sleep(0)
        self.scanned += len(records)
        return [] if self._matcher.lacks_key(records) else await self._matcher.matches(list(records))
