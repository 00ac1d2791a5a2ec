"""Finds and decodes the records of a topic. Every failure is an OperationError."""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Final

import msgspec
from msgspec.structs import replace

from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.records.decoding.decoders import FoundRecord
from kraft.admin.operations.records.query import Decoding, RecordQuery
from kraft.admin.operations.records.scanning.ranges import format_cursor, require_online
from kraft.admin.operations.records.scanning.scan import TopicScan
from kraft.admin.operations.target import Target

__all__ = ["MAX_PAGE", "FoundRecord", "SearchStep", "find_records", "read_record", "search_records"]

MAX_PAGE: Final = 10_000
_AUTO: Final = Decoding()


class SearchStep(msgspec.Struct, frozen=True):
    """The next records of a search, and its progress so far.

    `scanned` and `matched` count records. `done` and `total` count offsets. `cursor` continues the search,
    and is None after the whole range. `notes` explain unread records, such as in `offline` partitions.
    """

    records: tuple[FoundRecord, ...]
    scanned: int
    matched: int
    done: int
    total: int
    cursor: str | None
    following: bool
    notes: tuple[str, ...]
    offline: tuple[int, ...] = ()


async def search_records(target: Target, query: RecordQuery) -> AsyncGenerator[SearchStep]:
    """Yield matches as they are found, and steps without records in between. Use `contextlib.aclosing`.

    If a partition has no leader, the search fails after the records of the other partitions.
    """
    scan = await TopicScan.prepare(target, query)
    async with aclosing(scan.matches()) as steps:
        async for matches in steps:
            records = await scan.decoder.decode(matches)
            yield SearchStep(
                records=records,
                scanned=scan.scanned,
                matched=scan.matched,
                done=scan.done,
                total=scan.total,
                cursor=scan.cursor,
                following=scan.following,
                notes=scan.resolved.notes + scan.warnings,
                offline=scan.offline,
            )
    require_online(query.topic, scan.resolved.offline)
    scan.require_complete()


async def find_records(target: Target, query: RecordQuery) -> SearchStep:
    """Collect up to MAX_PAGE matches into one step, without following."""
    query.check()
    records: list[FoundRecord] = []
    bounded = replace(query, follow=False, limit=min(query.limit or MAX_PAGE, MAX_PAGE))
    async for step in search_records(target, bounded):
        records += step.records
    return replace(step, records=tuple(records))


async def read_record(
    target: Target,
    topic: str,
    partition: int,
    offset: int,
    key_decoding: Decoding = _AUTO,
    value_decoding: Decoding = _AUTO,
) -> FoundRecord:
    """Read one whole record, even of an open or aborted transaction."""
    cursor = format_cursor({partition: range(offset, offset + 1)})
    query = RecordQuery(topic, limit=1, uncommitted=True, cursor=cursor)
    page = await find_records(
        target, replace(query, key_decoding=key_decoding, value_decoding=value_decoding)
    )
    if not page.records:
        reason = f"{topic}-{partition} has no record at offset {offset}"
        raise OperationError(FailureKind.NOT_FOUND, reason, "Search from this offset for the next record.")
    return page.records[0]
