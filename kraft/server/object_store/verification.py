"""Reads all that a catalog reaches, in steps, and checks checksums and offsets.

A step keeps no state, so each step may run in another process. A store that fails is no damage: the step
raises BucketError.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Collection, Sequence
from contextlib import aclosing
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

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

_FAULTS: Final = (DamagedObjectError, MissingObjectError)


class _Fault(NamedTuple):
    start_offset: int
    end_offset: int
    object_name: str
    reason: str


class _Piece(NamedTuple):
    """A remote segment, a damaged index page, or without a `span` the end of a partition."""

    topic_id: bytes
    cursor: VerifyCursor
    """Has the offset that the pieces before have reached."""
    log: RemoteLog
    span: Span | None = None
    page_fault: str = ""


async def verify_step(
    catalog: Catalog, read: ReadExtent, cursor: VerifyCursor, topics: Collection[str] = ()
) -> VerifiedStep:
    """Check the pieces from `cursor` on, until the step's time or its number of pieces is used up."""
    now = asyncio.get_running_loop().time
    deadline, count, size, damages = now() + STEP_SECONDS, 0, 0, list[Damage]()
    async with aclosing(_pieces(catalog, read, cursor, topics)) as pieces:
        piece = await anext(pieces, None)
        while piece is not None and (not count or (count < STEP_PIECES and now() < deadline)):
            group, limit = list[_Piece](), size + CONCURRENT_BYTES
            while piece is not None and len(group) < CONCURRENT_READS and size < limit:
                group.append(piece)
                size += piece.span.size if piece.span else 0
                piece = await anext(pieces, None)
            count += len(group)
            checks = (_check(catalog, read, each) for each in group)
            for found in await asyncio.gather(*checks, return_exceptions=True):  # no read outlives the step
                if isinstance(found, BaseException):
                    raise found
                damages += found
    return VerifiedStep(None if piece is None else piece.cursor, size, tuple(damages))


async def _pieces(
    catalog: Catalog, read: ReadExtent, first: VerifyCursor, topics: Collection[str]
) -> AsyncGenerator[_Piece, None]:
    for place, (topic_id, topic) in enumerate(sorted(catalog.topics.items())):
        if place < first.topic or (topics and topic.name not in topics):
            continue
        for index, log in enumerate(topic.partitions):
            if (place, index) < (first.topic, first.partition):
                continue
            resumed = first.offset if (place, index) == (first.topic, first.partition) else 0
            cursor = VerifyCursor(place, index, max(resumed, log.start_offset))
            waiting = _beyond(log.spans, cursor.offset)
            while waiting:
                span, fault = waiting.pop(), ""
                if span.height:
                    try:
                        waiting += _beyond(await finish_reading(read, children(span)), cursor.offset)
                        continue
                    except _FAULTS as error:
                        fault = str(error)
                    except msgspec.DecodeError:
                        fault = f"{span.content.object_name} has no index page at {span.content.position}"
                yield _Piece(topic_id, cursor, log, span, fault)
                cursor = replace(cursor, offset=max(cursor.offset, span.next_offset))
            yield _Piece(topic_id, cursor, log)


def _beyond(spans: Sequence[Span], offset: int) -> list[Span]:
    """The spans that end after `offset`, the last first."""
    return [each for each in reversed(spans) if each.next_offset > offset]


async def _check(catalog: Catalog, read: ReadExtent, piece: _Piece) -> list[Damage]:
    log, span, reached = piece.log, piece.span, piece.cursor.offset
    start, end = (span.base_offset, span.next_offset) if span else (log.end_offset, log.end_offset)
    faults: dict[str, _Fault] = {}
    if (reached > log.start_offset or start > reached) and (flaw := _discontinuity(log, reached, start)):
        name = str(catalog.name)
        faults[name] = _Fault(min(reached, start), max(reached, start), name, f"{name} {flaw}")
    for extent in filter(None, (span.content, span.aborted) if span else log.producer_layers):
        if reason := piece.page_fault or await _extent_fault(read, piece, extent):
            faults.setdefault(extent.object_name, _Fault(start, end, extent.object_name, reason))
    topic = catalog.topics[piece.topic_id].name
    return [Damage(topic, piece.topic_id.hex(), piece.cursor.partition, *it) for it in faults.values()]


async def _extent_fault(read: ReadExtent, piece: _Piece, extent: Extent) -> str:
    try:
        data = await read(extent)
    except _FAULTS as error:
        return str(error)
    if piece.span is None or extent is not piece.span.content:
        return ""
    flaw = await asyncio.to_thread(_segment_flaw, piece.log, piece.span, data)
    return flaw and f"{extent.object_name} {flaw}"


def _segment_flaw(log: RemoteLog, span: Span, data: Buffer) -> str:
    """The checksum of an extent does not cover damage from before the upload."""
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
