"""Reads a range of offsets of one of the transport's topics."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager

from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.sdk.errors import UnreachableError
from kraft.sdk.flows.side_feeds import SideFeed, next_records, side_feed
from kraft.sdk.reading.records import ConsumerRecord
from kraft.sdk.runtime import ClientRuntime

_END_CHECK = 0.02
"""Seconds between checks for the range's end. The position passes a marker without any record."""
_BATCH = 1000
_PATIENCE = 30.0


def span_feed(runtime: ClientRuntime, topic: str) -> AbstractAsyncContextManager[SideFeed]:
    """Open a feed for `read_span`. Its fetches wait only briefly, because a seek waits for their end."""
    return side_feed(
        runtime, topic, isolation_level="read_committed", auto_offset_reset="earliest", fetch_max_wait_ms=20
    )


async def read_span(
    feed: SideFeed, partition: TopicPartition, start: int, stop: int
) -> AsyncIterator[list[ConsumerRecord[bytes, bytes]]]:
    """Yield the records from `start` to before `stop`; raises UnreachableError without progress."""
    feed.handout.seek({partition: start})
    clock = asyncio.get_running_loop().time
    position = start
    deadline = clock() + _PATIENCE
    while position < stop:
        if records := [
            record for record in await next_records(feed, _END_CHECK, _BATCH) if record.offset < stop
        ]:
            yield records
        if (reached := feed.handout.positions().get(partition, position)) != position:
            position = reached
            deadline = clock() + _PATIENCE
        elif clock() > deadline:
            raise UnreachableError(
                f"Offset {position} of {partition.topic} cannot be read. Check the brokers."
            )
