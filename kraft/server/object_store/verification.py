"""Reads all that a catalog reaches, in steps, and checks checksums and offsets.

A step keeps no state, so each step may run in another process. An object that the store refuses to return
is damage. An outage of the store is not: the step then raises BucketError.
"""

import asyncio
from collections.abc import AsyncGenerator, Collection, Sequence
from contextlib import aclosing
from typing import Final, NamedTuple

from kafkawire.aliases import Buffer
from kafkawire.batches.header import check_crc, headers
from kafkawire.errors import KafkaError
from kafkawire.private.restore_points import Damage, VerifiedStep, VerifyCursor
from kraft.server.object_store.reading import ReadExtent, finish_reading
from logstore.remote.extents import DamagedObjectError, Extent, MissingObjectError
from logstore.remote.remote_log import RemoteLog
from logstore.remote.spans import Span, children
from replication.backups.catalog import Catalog

STEP_SECONDS = 1.0
STEP_PIECES = 1024
CONCURRENT_READS = 16
CONCURRENT_BYTES: Final = 16 << 20

BAD_OBJECT: Final = (DamagedObjectError, MissingObjectError)


class Fault(NamedTuple):
    """The offsets that a bad object affects. The range is empty for the state of the producers."""

    start_offset: int
    end_offset: int
    object_name: str
    reason: str


class Piece(NamedTuple):
    """A remote segment, or an index page with a `page_fault`. Without a `span`, the end of the log."""

    log: RemoteLog
    reached: int
    """The offset at which the earlier pieces end."""
    span: Span | None = None
    page_fault: str = ""

    @property
    def start_offset(self) -> int:
        return self.log.end_offset if self.span is None else self.span.base_offset

    @property
    def end_offset(self) -> int:
        return self.log.end_offset if self.span is None else self.span.next_offset

    @property
    def extents(self) -> list[Extent]:
        """A segment has its batches and aborted transactions. The log's end has the producers' state."""
        extents = self.log.producer_layers if self.span is None else (self.span.content, self.span.aborted)
        return [extent for extent in extents if extent is not None]


class _PlacedPiece(NamedTuple):
    """A piece, and its place in the catalog."""

    topic_id: bytes
    cursor: VerifyCursor
    piece: Piece


async def verify_step(
    catalog: Catalog, read: ReadExtent, cursor: VerifyCursor, topics: Collection[str] = ()
) -> VerifiedStep:
    """Check the pieces from `cursor` on, until the step's time or its number of pieces is used up."""
    now = asyncio.get_running_loop().time
    deadline = now() + STEP_SECONDS
    count = 0
    size = 0
    damages: list[Damage] = []
    async with aclosing(_pieces_of_catalog(catalog, read, cursor, topics)) as pieces:
        upcoming = await anext(pieces, None)
        while upcoming is not None:
            group: list[_PlacedPiece] = []
            size_limit = size + CONCURRENT_BYTES
            while upcoming is not None and len(group) < CONCURRENT_READS and size < size_limit:
                group.append(upcoming)
                size += upcoming.piece.span.size if upcoming.piece.span else 0
                upcoming = await anext(pieces, None)
            checks = (_damages_of(catalog, read, placed) for placed in group)
            for found in await asyncio.gather(*checks, return_exceptions=True):  # no read outlives the step
                if isinstance(found, BaseException):
                    raise found
                damages += found
            count += len(group)
            if count >= STEP_PIECES or now() >= deadline:
                break
    return VerifiedStep(None if upcoming is None else upcoming.cursor, size, tuple(damages))


async def _pieces_of_catalog(
    catalog: Catalog, read: ReadExtent, first: VerifyCursor, topics: Collection[str]
) -> AsyncGenerator[_PlacedPiece]:
    for place, (topic_id, topic) in enumerate(sorted(catalog.topics.items())):
        if place < first.topic or (topics and topic.name not in topics):
            continue
        for index, log in enumerate(topic.partitions):
            if (place, index) < (first.topic, first.partition):
                continue
            offset = first.offset if (place, index) == (first.topic, first.partition) else 0
            async with aclosing(pieces_of_log(log, read, offset)) as pieces:
                async for piece in pieces:
                    yield _PlacedPiece(topic_id, VerifyCursor(place, index, piece.reached), piece)


async def _damages_of(catalog: Catalog, read: ReadExtent, placed: _PlacedPiece) -> list[Damage]:
    topic = catalog.topics[placed.topic_id].name
    partition = placed.cursor.partition
    faults = await check_piece(placed.piece, read, str(catalog.name))
    return [Damage(topic, placed.topic_id.hex(), partition, *fault) for fault in faults]


async def pieces_of_log(log: RemoteLog, read: ReadExtent, offset: int = 0) -> AsyncGenerator[Piece]:
    """The pieces that end after `offset`, in order, and then the log's end. Only index pages are read."""
    reached = max(offset, log.start_offset)
    waiting = _ending_after(log.spans, reached)
    while waiting:
        span = waiting.pop()
        page_fault = ""
        if span.height:
            try:
                waiting += _ending_after(await finish_reading(read, children(span)), reached)
                continue
            except BAD_OBJECT as error:
                page_fault = str(error)
        yield Piece(log, reached, span, page_fault)
        reached = max(reached, span.next_offset)
    yield Piece(log, reached)


def _ending_after(spans: Sequence[Span], offset: int) -> list[Span]:
    """The spans that end after `offset`, the last first."""
    return [span for span in reversed(spans) if span.next_offset > offset]


async def check_piece(piece: Piece, read: ReadExtent, catalog_name: str) -> list[Fault]:
    """Download a piece, and return a fault for each bad object. A gap before the piece is the catalog's."""
    log = piece.log
    reached = piece.reached
    start = piece.start_offset
    faults: dict[str, Fault] = {}
    # The first segment may begin before the log.
    has_log_start = start <= reached and reached == log.start_offset
    flaw = "" if has_log_start else _discontinuity(log, reached, start)
    if flaw:
        first, last = sorted((reached, start))
        faults[catalog_name] = Fault(first, last, catalog_name, f"{catalog_name} {flaw}")
    for extent in piece.extents:
        reason = piece.page_fault or await _extent_fault(read, piece, extent)
        if reason:
            faults.setdefault(extent.object_name, Fault(start, piece.end_offset, extent.object_name, reason))
    return list(faults.values())


async def _extent_fault(read: ReadExtent, piece: Piece, extent: Extent) -> str:
    try:
        data = await read(extent)
    except BAD_OBJECT as error:
        return str(error)
    if piece.span is None or extent is not piece.span.content:
        return ""
    flaw = await asyncio.to_thread(_segment_flaw, piece.log, piece.span, data)
    return f"{extent.object_name} {flaw}" if flaw else ""


def _segment_flaw(log: RemoteLog, span: Span, data: Buffer) -> str:
    """Check each batch, since the extent's checksum would not show damage from before the upload."""
    reached = span.base_offset
    try:
        for position, header in headers(data):
            if header.base_offset >= span.next_offset:
                break
            if flaw := _discontinuity(log, reached, header.base_offset):
                return flaw
            if not check_crc(data, position, header):
                return f"has a damaged batch at offset {header.base_offset}"
            reached = header.last_offset + 1
    except KafkaError:
        return f"has a damaged batch at offset {reached}"
    return _discontinuity(log, reached, span.next_offset)


def _discontinuity(log: RemoteLog, reached: int, following: int) -> str:
    if following < reached:
        return f"has the offsets {following} to {reached - 1} twice"
    if following > max(reached, log.compacted_to, log.start_offset):
        return f"lacks the offsets {reached} to {following - 1}"
    return ""
