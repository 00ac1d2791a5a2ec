"""Reads one or more topics as a single series of decoded records."""

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, Sequence
from contextlib import AsyncExitStack, aclosing
from typing import Final, NamedTuple, Self

from kafkawire.records import DecodedRecord
from kraft.admin.operations.errors import OperationError, invalid
from kraft.admin.operations.records.decoding.decoders import FoundRecord, RecordDecoder
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.scanning.merge import Match
from kraft.admin.operations.records.scanning.range_reader import ENDLESS
from kraft.admin.operations.records.scanning.scan import TopicScan
from kraft.admin.operations.target import Target

MAX_TOPICS: Final = 50
"""Each topic has connections and buffers of its own."""


class ReadRecord(NamedTuple):
    """A record as decoded, and as stored."""

    found: FoundRecord
    stored: DecodedRecord


async def decoded(decoder: RecordDecoder, matches: list[Match]) -> list[ReadRecord]:
    """Decode the matches of one topic."""
    return list(
        map(ReadRecord, await decoder.decode(matches), (stored for _, stored in matches), strict=True)
    )


class TopicsScan:
    """Scans that are merged by timestamp. New records come as they arrive.

    The first query's `limit` holds for all topics together. The counters are sums of those of TopicScan.
    """

    def __init__(self, scans: Sequence[TopicScan]) -> None:
        self.scans = scans
        self.matched = 0
        self.group: str | None = None
        """The group whose offsets move."""
        self.total = sum(scan.total for scan in scans)
        self.notes = tuple(dict.fromkeys(note for scan in scans for note in scan.resolved.notes))
        self.has_gaps = any(scan.resolved.offline for scan in scans)
        self._limit = scans[0].decoder.query.limit or ENDLESS

    @classmethod
    async def prepare(cls, target: Target, queries: Sequence[RecordQuery]) -> Self:
        """Check the queries, and look up their offsets; raises OperationError."""
        if len(queries) > MAX_TOPICS:
            raise invalid(f"too many topics: {len(queries):,}", f"Read up to {MAX_TOPICS} topics at once.")
        return cls([await TopicScan.prepare(target, query) for query in queries])

    @property
    def scanned(self) -> int:
        """The number of records that were read."""
        return sum(scan.scanned for scan in self.scans)

    @property
    def done(self) -> int:
        """The number of offsets that need no more reading."""
        return sum(scan.done for scan in self.scans)

    @property
    def following(self) -> bool:
        """Whether only new records are left."""
        return all(scan.following for scan in self.scans)

    @property
    def warnings(self) -> tuple[str, ...]:
        """The scans' warnings so far. Among several topics, each warning names its topic."""
        if len(self.scans) == 1:
            return self.scans[0].warnings
        return tuple(f"{scan.decoder.query.topic}: {note}" for scan in self.scans for note in scan.warnings)

    async def records(self) -> AsyncGenerator[list[ReadRecord]]:
        """Yield lists of records, about two a second even without records. Raises OperationError."""
        series = _of_scan(self.scans[0]) if len(self.scans) == 1 else self._merged()
        async with aclosing(series) as steps:
            async for records in steps:
                del records[self._limit - self.matched :]
                self.matched += len(records)
                yield records
                if self.matched == self._limit:
                    break
        self._require_complete()

    def _require_complete(self) -> None:
        for scan in self.scans:
            scan.require_complete()

    async def _merged(self) -> AsyncGenerator[list[ReadRecord]]:
        async with AsyncExitStack() as stack:
            unfinished = {
                scan: await stack.enter_async_context(aclosing(_of_scan(scan))) for scan in self.scans
            }
            waiting = {scan: deque[ReadRecord]() for scan in self.scans}
            running: dict[TopicScan, asyncio.Future[list[ReadRecord] | None]] = {}
            stack.push_async_callback(_cancel, running)
            failure = None
            while unfinished:
                for scan, steps in unfinished.items():
                    if not waiting[scan] and scan not in running:
                        running[scan] = asyncio.ensure_future(anext(steps, None))
                await asyncio.wait(running.values(), return_when=asyncio.FIRST_COMPLETED)
                for scan in [scan for scan, step in running.items() if step.done()]:
                    try:
                        records = running.pop(scan).result()
                    except OperationError as error:
                        if scan.decoder.query.follow:
                            raise
                        failure = failure or error  # raised after the records of the other topics
                        records = None
                    if records is None:
                        del unfinished[scan]
                    else:
                        waiting[scan] += records
                needed = [waiting[scan] for scan in unfinished if not (scan.following or scan.obstacle)]
                yield _oldest(list(waiting.values()), needed)
            if failure is not None:
                raise failure


async def _of_scan(scan: TopicScan) -> AsyncGenerator[list[ReadRecord]]:
    async with aclosing(scan.matches()) as steps:
        async for matches in steps:
            yield await decoded(scan.decoder, matches)


def _oldest(queues: list[deque[ReadRecord]], needed: list[deque[ReadRecord]]) -> list[ReadRecord]:
    """Take the oldest records, until a `needed` queue is empty: its next record may be older."""
    released = []
    while any(queues) and all(needed):
        released.append(min(filter(None, queues), key=lambda queue: queue[0].stored.timestamp).popleft())
    return released


async def _cancel(running: dict[TopicScan, asyncio.Future[list[ReadRecord] | None]]) -> None:
    for step in running.values():
        step.cancel()
    await asyncio.gather(*running.values(), return_exceptions=True)
