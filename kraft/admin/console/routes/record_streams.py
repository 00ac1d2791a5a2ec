"""Writes a running search as JSON lines with progress, or as CSV."""

import time
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Final

import msgspec

from kraft.admin.console.api.coding import encode_json
from kraft.admin.console.api.dispatch import api_error
from kraft.admin.console.guard import ApiProblem, RequestSlots
from kraft.admin.operations.errors import FAILURES
from kraft.admin.operations.records.csv_rows import BYTE_ORDER_MARK, download_header, download_row
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.replay.letter_sending import ReplayedFlags
from kraft.admin.operations.records.scanning.ranges import require_online
from kraft.admin.operations.records.search import FoundRecord, SearchStep, search_records
from kraft.admin.operations.target import Target

JSON_LINES: Final = "application/x-ndjson"
CSV: Final = "text/csv"
PROGRESS_INTERVAL: Final = 0.1
"""Minimum seconds between two progress lines without a record in between."""


class RecordLine(msgspec.Struct, frozen=True, tag="record"):
    """A match."""

    record: FoundRecord


class ProgressLine(msgspec.Struct, frozen=True, tag="progress"):
    """The state of a search after the records so far. The fields are those of SearchStep."""

    scanned: int
    matched: int
    done: int
    total: int
    cursor: str | None
    following: bool
    notes: tuple[str, ...]
    offline: tuple[int, ...]


class EndLine(ProgressLine, frozen=True, tag="end"):
    """The last line of a search that has reached its end or its limit."""


class ErrorLine(msgspec.Struct, frozen=True, tag="error"):
    """The last line of a search that has failed."""

    error: ApiProblem


SearchLine = RecordLine | ProgressLine | EndLine | ErrorLine


async def in_slot(slots: RequestSlots, chunks: AsyncGenerator[bytes]) -> AsyncGenerator[bytes]:
    """Hold a slot while the chunks are produced."""
    with slots:
        async with aclosing(chunks):
            async for chunk in chunks:
                yield chunk


async def search_lines(target: Target, query: RecordQuery) -> AsyncGenerator[bytes]:
    """Yield encoded SearchLines. A failure before the first line is raised."""
    flags = ReplayedFlags(target)
    async with aclosing(search_records(target, query)) as steps:
        step = await anext(steps)
        yield _lines(step, await flags.set_in(step.records))
        quiet_until = 0.0
        try:
            async for step in steps:
                if step.records or time.monotonic() >= quiet_until:
                    quiet_until = time.monotonic() + PROGRESS_INTERVAL
                    yield _lines(step, await flags.set_in(step.records))
        except FAILURES as failure:
            yield encode_json(ErrorLine(api_error(failure).problem))
        else:
            yield encode_json(msgspec.convert(step, EndLine, from_attributes=True))


def _lines(step: SearchStep, records: tuple[FoundRecord, ...]) -> bytes:
    progress = msgspec.convert(step, ProgressLine, from_attributes=True)
    return b"".join(map(encode_json, [*map(RecordLine, records), progress]))


async def csv_lines(target: Target, query: RecordQuery) -> AsyncGenerator[bytes]:
    """Yield CSV in which no cell is a formula."""
    head = BYTE_ORDER_MARK + download_header()
    async with aclosing(search_records(target, query)) as steps:
        async for step in steps:
            require_online(query.topic, step.offline)
            if text := head + "".join(map(download_row, step.records)):
                yield text.encode()
            head = ""
