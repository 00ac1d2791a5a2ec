"""`Topic.request` and `Topic.reply`: matches replies to requests, by the headers that Spring for Kafka uses.

A client reads each reply topic once, without a group, and ignores the replies to other clients.
"""

import asyncio
import uuid
from typing import Any

from kafkawire.errors import KafkaError
from kraft.sdk.errors import CLOSED, ClientClosedError, ReplyTimeoutError, UsageError, explain
from kraft.sdk.flows.durations import Duration, seconds
from kraft.sdk.flows.side_feeds import next_records, side_feed
from kraft.sdk.outgoing import EncodedRecord
from kraft.sdk.reading.records import ConsumerRecord
from kraft.sdk.runtime import ClientRuntime
from kraft.sdk.typed_topic import TypedTopic

_CORRELATION_ID = "kafka_correlationId"
_REPLY_TOPIC = "kafka_replyTopic"


class _Listener:
    """Reads one reply topic from its end, until a failure or a cancellation."""

    def __init__(self, runtime: ClientRuntime, topic: str) -> None:
        self.waiters: dict[bytes | None, asyncio.Future[ConsumerRecord[bytes, bytes]]] = {}
        self.is_listening: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.task = asyncio.create_task(self._listen(runtime, topic))
        self.task.add_done_callback(lambda task: task.cancelled() or task.exception())  # requests raise it

    async def _listen(self, runtime: ClientRuntime, topic: str) -> None:
        async with side_feed(runtime, topic, auto_offset_reset="latest") as feed:
            while len(feed.handout.positions()) < len(feed.consumer.fetcher.partitions):
                await next_records(feed, 0.05, 1)  # a silent leader has not told its end yet
            self.is_listening.set_result(None)
            while True:
                for record in await next_records(feed, 1.0, 500):
                    if (waiter := self.waiters.pop(record.header(_CORRELATION_ID), None)) is not None:
                        waiter.set_result(record)

    async def wait(self, future: asyncio.Future[Any]) -> None:
        """Wait for a future of this listener, or raise the listener's failure."""
        await asyncio.wait([future, self.task], return_when=asyncio.FIRST_COMPLETED)
        if not future.done():
            error = ClientClosedError(CLOSED) if self.task.cancelled() else self.task.exception()
            assert error is not None
            raise explain(error) if isinstance(error, KafkaError) else error


class PendingRequests:
    """The requests of one client that wait for their replies."""

    def __init__(self, runtime: ClientRuntime) -> None:
        self._runtime = runtime
        self._listeners: dict[str, _Listener] = {}
        runtime.on_close(self._close)

    async def request[K, V](self, record: EncodedRecord, replies: TypedTopic[K, V], timeout: Duration) -> V:
        """Send a request, and return the value of its first reply."""
        if not isinstance(replies, TypedTopic) or replies.runtime is not self._runtime:
            raise UsageError(f"replies={replies!r} is not a topic of this client. Pass k.topic(name).")
        if replies.name == record.topic:
            raise UsageError("A request would count as its own reply. Pass another topic as replies=.")
        limit = seconds("timeout", timeout)
        try:
            async with asyncio.timeout(limit) as patience:
                reply = await self._exchange(record, replies.name)
        except TimeoutError:
            if not patience.expired():
                raise
            raise ReplyTimeoutError(
                f"No reply has arrived in {replies.name!r} within {limit:g} s. "
                f"Check the service that reads {record.topic!r}, or raise timeout=."
            ) from None
        await replies.prepare_records(lambda: [(None, reply.raw_value, reply.headers)])
        return replies.decode_value(reply.raw_value, reply.partition, reply.offset, reply.headers)

    async def _exchange(self, record: EncodedRecord, topic: str) -> ConsumerRecord[bytes, bytes]:
        if self._runtime.is_closing:
            raise ClientClosedError(CLOSED)
        listener = self._listeners.get(topic)
        if listener is None or listener.task.done():
            listener = _Listener(self._runtime, topic)
            self._listeners[topic] = listener
        await listener.wait(listener.is_listening)
        name = uuid.uuid4().bytes
        own = [header for header in record.headers or () if header[0] not in (_CORRELATION_ID, _REPLY_TOPIC)]
        headers = [*own, (_CORRELATION_ID, name), (_REPLY_TOPIC, topic.encode())]
        waiter = asyncio.Future[ConsumerRecord[bytes, bytes]]()
        listener.waiters[name] = waiter
        try:
            await self._runtime.sender.send(record._replace(headers=headers))
            await listener.wait(waiter)
        finally:
            listener.waiters.pop(name, None)
        return waiter.result()

    async def _close(self) -> None:
        tasks = [listener.task for listener in self._listeners.values()]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


def reply_headers(request: ConsumerRecord[Any, Any], topic: str) -> list[tuple[str, bytes | None]]:
    """The headers of a reply in `topic`; raises UsageError if the requester would not get that reply."""
    if not isinstance(request, ConsumerRecord) or (name := request.header(_CORRELATION_ID)) is None:
        raise UsageError(f"{request!r} is not a request: it has no header {_CORRELATION_ID}. Use send().")
    if (wanted := request.header(_REPLY_TOPIC)) not in (None, topic.encode()):
        raise UsageError(
            f"{request!r} awaits its reply in {wanted!r}, not in {topic!r}. Reply on that topic."
        )
    return [(_CORRELATION_ID, name)]
