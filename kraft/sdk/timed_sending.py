"""`send(timeout=...)`: ends a call in time, and tells whether its record may still be stored."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from kafkawire.errors import ErrorCode
from kraft.client.errors import OutcomeUnknownError
from kraft.sdk.errors import UnreachableError
from kraft.sdk.flows.durations import Duration, seconds
from kraft.sdk.typed_topic import TypedTopic


@asynccontextmanager
async def time_limit[K, V](topic: TypedTopic[K, V], timeout: Duration) -> AsyncIterator[None]:
    """Look up the topic and its schemas, then run the block that sends. Both share `timeout`."""
    limit = seconds("timeout", timeout)
    may_be_queued = False
    try:
        async with asyncio.timeout(limit) as wait:
            await topic.prepare_encoding()
            await topic.runtime.lookup.partition_count(topic.name, create=True)
            may_be_queued = True
            yield
    except TimeoutError:
        if not wait.expired():
            raise
        if not may_be_queued:
            raise UnreachableError(
                f"Topic {topic.name!r} was not found within {limit:g} s, so the record was not sent. "
                "Check that the brokers are running, and that the topic exists."
            ) from None
        raise OutcomeUnknownError(
            ErrorCode.REQUEST_TIMED_OUT,
            f"The record for topic {topic.name!r} got no acknowledgement within {limit:g} s. "
            "The record may still be stored: sending the record again may duplicate it.",
        ) from None
