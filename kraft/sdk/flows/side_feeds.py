"""Reads a topic for the SDK's own purposes: as bytes, without a group, and unseen by telemetry."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from typing import Unpack

from kraft.sdk.errors import CLOSED, ClientClosedError
from kraft.sdk.reading.feed import RecordFeed
from kraft.sdk.reading.options import ReadOptions
from kraft.sdk.reading.records import ConsumerRecord
from kraft.sdk.runtime import ClientRuntime
from kraft.sdk.serializers import BYTES
from kraft.sdk.typed_topic import TypedTopic

SideFeed = RecordFeed[bytes, bytes]


@asynccontextmanager
async def side_feed(
    runtime: ClientRuntime, topic: str, **options: Unpack[ReadOptions]
) -> AsyncIterator[SideFeed]:
    """Open a feed, which closes with the block or with the client; raises UnknownTopicError."""
    source = TypedTopic(runtime, topic, BYTES, BYTES)
    feed = RecordFeed(runtime, [topic], lambda _: source, options | ReadOptions(group=None), auxiliary=True)
    await feed.open()
    close = partial(feed.close, failing=True)
    runtime.on_close(close)
    try:
        yield feed
    finally:
        runtime.forget(close)
        await close()


async def next_records(feed: SideFeed, max_wait: float, most: int) -> list[ConsumerRecord[bytes, bytes]]:
    """Wait up to `max_wait` seconds for up to `most` records; raises ClientClosedError."""
    if not await feed.fill(max_wait, most):
        raise ClientClosedError(CLOSED)
    feed.handout.unpack()
    records = list(feed.handout.ready)
    feed.handout.ready.clear()
    return records
