"""Reads the remote logs of one catalog for a restore. Each coroutine raises BucketError."""

import asyncio
import contextlib
from collections import deque
from collections.abc import AsyncGenerator, Sequence
from typing import Final
from uuid import UUID

from coordinator.transaction.formats import decode_key, decode_value
from coordinator.transaction.states import PrepareCommit
from kafkawire.aliases import Buffer
from kafkawire.records import headers, records
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.object_store.reading import read_catalog, read_extent
from kraft.server.object_store.secrets import metadata_of
from logstore.remote.extents import (
    BucketError,
    DamagedObjectError,
    Extent,
    MissingObjectError,
    UnreadableObjectError,
    read_with,
)
from logstore.remote.spans import Span, children
from metadata.image import TRANSACTION_STATE
from replication.backups.catalog import Catalog

READS_AHEAD: Final = 16
BYTES_AHEAD: Final = 8 << 20
"""A log begins no further read while so many of its bytes are in flight."""
LARGE_BYTES: Final = 1 << 20
LARGE_TOGETHER: Final = 3
"""Logs above LARGE_BYTES that download at one time."""


class RestoreSource:
    """The catalog `name` in the first of `urls`. Its objects may lie in any of them.

    A damaged or missing extent raises BucketError. With `skips`, which stands for a topic in
    `restore.skip.damaged.topics`, a method returns None for that extent instead.
    """

    def __init__(self, access: BucketAccess, urls: Sequence[str], name: str) -> None:
        self._access = access
        self._urls = urls
        self._name = name
        self._catalog: Catalog | None = None
        self._committed: frozenset[int] | None = None
        self._mirrored: frozenset[UUID] | None = None
        self._loading = asyncio.Lock()
        self._scanning = asyncio.Lock()
        self._large = asyncio.Semaphore(LARGE_TOGETHER)

    async def catalog(self) -> Catalog:
        """The catalog, which is read once."""
        async with self._loading:
            if self._catalog is None:
                try:
                    self._catalog = await read_catalog(await self._access.open(self._urls[0]), self._name)
                except (DamagedObjectError, MissingObjectError) as error:  # a catalog cannot be skipped
                    raise BucketError(
                        f"{error}. Put an intact copy there, or restore another point"
                    ) from None
            return self._catalog

    async def was_mirrored(self, topic_id: UUID) -> bool:
        """Whether the topic's producer ids are those of another cluster."""
        async with self._scanning:
            if self._mirrored is None:
                image = await asyncio.to_thread(metadata_of, await self.catalog(), None)
                self._mirrored = frozenset(topic.topic_id for topic in image.topics if topic.is_read_only)
            return topic_id in self._mirrored

    async def read(self, extent: Extent, *, skips: bool) -> Buffer | None:
        """The verified bytes of an extent."""
        try:
            return await read_extent([await self._access.open(url) for url in self._urls], extent)
        except (DamagedObjectError, MissingObjectError) as error:
            if not skips:
                raise
            if isinstance(error, UnreadableObjectError):
                await self._check_readable()
            return None

    async def _check_readable(self) -> None:
        """Raise BucketError if the store refuses the catalog too. Otherwise all records would be skipped."""
        try:
            await (await self._access.open(self._urls[0])).get(self._name, 0, 1)
        except UnreadableObjectError as error:
            raise BucketError(str(error)) from None

    async def segments(
        self, spans: Sequence[Span], offset: int, *, skips: bool
    ) -> AsyncGenerator[tuple[Span, Buffer | None]]:
        """The remote segments that end after `offset`, with their bytes. A skipped span may be a page."""
        waiting = deque(spans)
        reads: deque[tuple[Span, asyncio.Task[Buffer | None]]] = deque()
        is_large = sum(span.size for span in spans if span.next_offset > offset) > LARGE_BYTES
        if is_large:
            await self._large.acquire()
        try:
            while waiting or reads:
                if waiting and _has_room([span for span, _ in reads]):
                    span = waiting.popleft()
                    if span.next_offset > offset:
                        reads.append((span, asyncio.create_task(self.read(span.content, skips=skips))))
                    continue
                span = reads[0][0]
                data = await reads[0][1]
                reads.popleft()
                if span.height and data is not None:
                    waiting.extendleft(reversed(read_with({span.content: data}.__getitem__, children(span))))
                else:
                    yield span, data
        finally:
            if is_large:
                self._large.release()
            for _, read in reads:
                read.cancel()
            await asyncio.gather(*(read for _, read in reads), return_exceptions=True)

    async def committed_producers(self, *, skips: bool) -> frozenset[int]:
        """The producers whose commits were decided at the catalog's moment, and may lack markers.

        A producer begins no transaction until all its markers are written. So the decision is that of the
        producer's open transaction in each partition of the same moment. A partition of the transaction log
        that is behind may show the decision of an earlier transaction, and is therefore not read.
        """
        async with self._scanning:
            if self._committed is not None:
                return self._committed
            catalog = await self.catalog()
            current_logs = [
                log
                for topic in catalog.topics.values()
                if topic.name == TRANSACTION_STATE
                for index, log in enumerate(topic.partitions)
                if index not in topic.behind
            ]
            committed: set[int] = set()
            has_skipped = False
            for log in current_logs:
                prepared: dict[str, int] = {}
                async with contextlib.aclosing(self.segments(log.spans, 0, skips=skips)) as segments:
                    async for span, data in segments:
                        if data is None:  # the lost segment may have completed any of the commits so far
                            prepared = {}
                            has_skipped = True
                        else:
                            await asyncio.to_thread(_note_commits, prepared, data, span.next_offset)
                committed.update(prepared.values())
            if not has_skipped:  # otherwise an intact copy may give a better result later
                self._committed = frozenset(committed)
            return frozenset(committed)


def _has_room(reading: Sequence[Span]) -> bool:
    """Whether another read may begin. An index page ends the reading ahead: its spans must come next."""
    is_full = len(reading) >= READS_AHEAD or sum(span.content.size for span in reading) >= BYTES_AHEAD
    awaits_index_page = bool(reading) and reading[-1].height > 0
    return not is_full and not awaits_index_page


def _note_commits(prepared: dict[str, int], data: Buffer, end: int) -> None:
    """Replay a segment of the transaction log below the offset `end`.

    `prepared` has the producer id of each transactional id whose last state is a decided, unfinished commit.
    """
    for position, header in headers(data):
        if header.is_control or header.base_offset >= end:
            continue
        for record in records(data, position):
            transactional_id = None if record.key is None else decode_key(record.key)
            if transactional_id is None:
                continue
            transaction = None if record.value is None else decode_value(transactional_id, record.value)
            if transaction is not None and isinstance(transaction.state, PrepareCommit):
                prepared[transactional_id] = transaction.producer_id
            else:
                prepared.pop(transactional_id, None)
