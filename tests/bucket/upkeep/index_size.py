"""Prints the size of a remote log's index, and the memory in which expiry keeps the names of its objects."""

import asyncio
import tracemalloc
from itertools import count

from kraft.server.object_store.reaching import reached_extents
from logstore.remote.extents import Extent
from logstore.remote.remote_log import RemoteLog
from logstore.remote.spans import Span, folded
from replication.backups.names import data_name

SEGMENTS = 1 << 18
SEGMENT_BYTES = 4 << 20
RECORDS = 4096
"""Records in each segment."""
NOW_MS = 1_800_000_000_000


async def main() -> None:
    """Build the index of one TiB without its records, and walk the index as expiry does."""
    names = (data_name(1, f"{number:020x}") for number in count())
    pages: dict[Extent, bytes] = {}

    def new_object(size: int) -> Extent:
        return Extent(next(names), 0, size, 0xFFFFFFFF)

    def add_page(data: bytes) -> Extent:
        pages[extent := new_object(len(data))] = data
        return extent

    async def read(extent: Extent) -> bytes:
        return pages[extent]

    spans = [
        Span(base, base + RECORDS, SEGMENT_BYTES, NOW_MS, NOW_MS, new_object(SEGMENT_BYTES))
        for base in range(0, SEGMENTS * RECORDS, RECORDS)
    ]
    log = RemoteLog(0, SEGMENTS * RECORDS, folded(spans, add_page))
    tracemalloc.start()
    reached = {extent.object_name async for extent in reached_extents(read, [log], set())}
    peak = tracemalloc.get_traced_memory()[1]
    stored = sum(map(len, pages.values()))
    print(f"{len(reached):,} objects; index pages: {stored / 1e6:.1f} MB; peak memory: {peak / 1e6:.1f} MB")


if __name__ == "__main__":
    asyncio.run(main())
