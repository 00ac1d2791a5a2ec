"""`send(after=...)`: stores a record in its topic's delay topic, from which `relay` delivers the record."""

import asyncio
import math
import uuid
from datetime import MAXYEAR, datetime
from itertools import repeat
from typing import TYPE_CHECKING

from kraft.sdk.errors import CLOSED, ClientClosedError, UsageError
from kraft.sdk.flows.delay_format import delay_topic, with_delay_topics, wrapped
from kraft.sdk.flows.durations import Duration, seconds
from kraft.sdk.flows.relay import DelayRelays, relay
from kraft.sdk.flows.side_topics import SideTopics, size_of
from kraft.sdk.outgoing import DelayedPosition, EncodedChunk, EncodedRecord, RecordMetadata, epoch_ms
from kraft.sdk.runtime import ClientRuntime

if TYPE_CHECKING:
    from kraft.sdk.sender import Pending

_CONFIG = {"cleanup.policy": "compact", "segment.ms": "3600000", "segment.bytes": str(128 * 1024 * 1024)}
"""Undelivered records never expire. Short segments let compaction remove delivered records soon."""

_RELAY_LEAD_TIME = 10.0
"""A sender starts a relay this many seconds before a record is due. A short-lived sender starts no relay."""


class DelayedSending:
    """The delayed records of one client."""

    def __init__(self, runtime: ClientRuntime) -> None:
        self._runtime = runtime
        self._relays = DelayRelays(runtime)
        self._starts: dict[str, tuple[float, asyncio.Handle]] = {}
        self._in_order = asyncio.Lock()
        runtime.on_close(self._close)

    async def send(self, record: EncodedRecord, after: Duration | datetime) -> RecordMetadata:
        """Store a delayed record outside a transaction."""
        stored = await self.divert(record, after)
        with self._runtime.part(SideTopics).restoring([stored.topic]):
            written = await self._runtime.sender.send(stored)
        if stored is record or stored.key is None:
            return written
        position = DelayedPosition(*written)
        position.key = stored.key
        return position

    async def queue_chunk(self, chunk: EncodedChunk, pending: Pending, after: Duration | datetime) -> None:
        """Store a chunk of `send_many`. Each delayed record has headers of its own."""
        sender = self._runtime.sender
        if (due_ms := await self._prepare(chunk.topic, chunk.partition, after, size_of(chunk))) is None:
            await sender.queue_chunk(chunk, pending)
            return
        with self._runtime.part(SideTopics).restoring([delay_topic(chunk.topic)]):
            for value, key in zip(chunk.values, chunk.keys or repeat(None), strict=False):
                record = EncodedRecord(chunk.topic, value, key, chunk.headers, chunk.partition)
                topic, body, name, headers, *_ = wrapped(record, uuid.uuid4().bytes, due_ms)
                await sender.queue_chunk(EncodedChunk(topic, [body], [name], headers, 0), pending)
            await sender.acknowledged(pending)

    async def divert(self, record: EncodedRecord, after: Duration | datetime) -> EncodedRecord:
        """Make the record for the delay topic, and create that topic. Without a delay, return `record`."""
        due_ms = await self._prepare(record.topic, record.partition, after, size_of(record))
        return record if due_ms is None else wrapped(record, uuid.uuid4().bytes, due_ms)

    async def _prepare(
        self, topic: str, partition: int | None, after: Duration | datetime, size: int
    ) -> int | None:
        """Create the delay topic, and return the due time in ms. None if that time has come."""
        runtime = self._runtime
        now_ms = runtime.clock_ms()
        if isinstance(after, datetime):
            if after.year == MAXYEAR:  # no time zone can be applied
                raise UsageError(f"after={after!r} is wrong. Pass a moment before the year {MAXYEAR}.")
            due_ms = epoch_ms(after) + (after.microsecond % 1000 > 0) if after.year > 1970 else 0
            delay = (due_ms - now_ms) / 1000
        else:
            delay = seconds("after", after, signed=True)
            due_ms = now_ms + 1 + math.ceil(delay * 1000)  # the clock rounds down
        if delay <= 0:
            return None
        name = delay_topic(topic)
        if len(name) > 249:
            raise UsageError(f"The delay topic {name!r} exceeds 249 characters. Use a shorter topic name.")
        async with self._in_order:
            await runtime.lookup.partition_count(topic, partition, create=True)
            await ensure_delay_topic(runtime, topic, size=size)
        runtime.check()
        self._start_relay(topic, max(0, delay - _RELAY_LEAD_TIME))
        return due_ms

    def _start_relay(self, topic: str, delay: float) -> None:
        loop = asyncio.get_running_loop()
        moment, timer = self._starts.get(topic, (math.inf, None))
        if loop.time() + delay < moment and not self._relays.serves(topic):
            if timer is not None:
                timer.cancel()
            self._starts[topic] = loop.time() + delay, loop.call_later(delay, self._started, topic)

    def _started(self, topic: str) -> None:
        del self._starts[topic]
        self._relays.start(topic)

    async def _close(self) -> None:
        for _, timer in self._starts.values():
            timer.cancel()
        await self._relays.close()


async def ensure_delay_topic(runtime: ClientRuntime, topic: str, *, size: int = 0) -> None:
    """Create the topic's delay topic if it is missing, with room for a record of `size` bytes."""
    await runtime.part(SideTopics).ensure(delay_topic(topic), topic, _CONFIG, size=size)


async def deliver_delayed(runtime: ClientRuntime, topic: str) -> None:
    """Run a relay until the task is cancelled; raises permanent failures and ClientClosedError."""
    await runtime.partition_count(topic)
    await ensure_delay_topic(runtime, topic)
    task = asyncio.create_task(relay(runtime, topic))

    async def stop() -> None:
        runtime.forget(stop)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)

    runtime.on_close(stop)
    try:
        await asyncio.wait([task])
    finally:
        await stop()
    if task.cancelled():
        raise ClientClosedError(CLOSED)
    task.result()


async def delete_delayed(runtime: ClientRuntime, topic: str) -> None:
    """Delete a topic's delayed records, so that they do not reach a later topic of the same name."""
    for name in map(delay_topic, await with_delay_topics(runtime, [topic])):
        await runtime.admin.delete_topic(name)
        runtime.cluster.topics.pop(name, None)
