"""Delivers delayed records. Each topic has a compacted delay topic, in which each record has a unique key.

The relays of a topic form a group, and the member that gets partition 0 delivers. Its term has three steps:

1. Take over the delay topic's transactional id. This fences the previous relay and ends its transaction.
2. Write a marker, and read the delay topic up to the marker. The timetable then has no delivered record.
3. When records are due, read the delay topic to its end, for cancellations. Then write each due record to its
   topic and a tombstone to the delay topic, in one transaction.

A failed transaction ends the term. Safety rests on the transactional id; the group only prevents contention.
"""

import asyncio
import logging
import math
import uuid
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.priorities import DELAY_PREFIX
from kraft.client.cluster import describe_topics
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.consuming.offset_lookup import LATEST, TopicPartition
from kraft.client.group_consumer import Partitions
from kraft.client.retries import RESTARTS, Backoff
from kraft.sdk.errors import UnknownTopicError
from kraft.sdk.flows.delay_format import delay_topic, tombstone, unwrapped
from kraft.sdk.flows.timetable import Timetable
from kraft.sdk.flows.timetable_file import TimetableFile, TimetableFileError
from kraft.sdk.flows.waiting_records import await_due
from kraft.sdk.flows.writer import (
    BURST_BYTES,
    BURST_TIMEOUT_MS,
    TransactionWriter,
    encoded_size,
    is_transient,
)
from kraft.sdk.outgoing import EncodedRecord
from kraft.sdk.reading.feed import RecordFeed
from kraft.sdk.reading.options import ReadOptions
from kraft.sdk.reading.records import ConsumerRecord
from kraft.sdk.runtime import ClientRuntime
from kraft.sdk.serializers import BYTES
from kraft.sdk.settings.options import producer_options
from kraft.sdk.typed_topic import TypedTopic

_log = logging.getLogger(__name__)

_ENTRY_BYTES = 512
"""Bytes of overhead for each record in the timetable."""

_BATCH = 1000
"""Records of one transaction, and of one poll."""

_DENIED_PAUSE = 600.0
"""Seconds until a reader looks again for a delay topic that it may not see. Brokers log each denial."""
_LOOKUP_INTERVAL = 5.0
"""Seconds between a reader's checks for delay topics."""

_END_CHECK = 0.005
"""Seconds between checks for the delay topic's end. The position passes a marker without any record."""

_IDLE_WAIT = 1.0
"""Seconds that a relay waits for records while nothing is due."""
_LASTING_PAUSE = 60.0
"""Seconds for which a relay leaves the work to other relays after a permanent failure."""

_REFUSALS = (
    ErrorCode.MESSAGE_TOO_LARGE,
    ErrorCode.RECORD_LIST_TOO_LARGE,
    ErrorCode.INVALID_RECORD,
    ErrorCode.INVALID_TIMESTAMP,
)

_FOREIGN = "%r is skipped: send(after=...) did not write the record"
_WITHOUT_FILE = (
    "the delayed records of %s do not fit into a temporary file (%s), so this client rereads their topic "
    "repeatedly. Raise buffer_memory, or delay references instead of large values"
)


Revision = Callable[[bytes, int, EncodedRecord], tuple[int, EncodedRecord]]
"""Gets a waiting record's key, its due time in ms and the record, and may change the last two."""


class _Delayed(NamedTuple):
    name: bytes
    offset: int
    record: EncodedRecord

    @classmethod
    def from_fields(cls, name: bytes, offset: int, fields: list[Any]) -> _Delayed:
        record = EncodedRecord(*fields)
        headers = [(key, value) for key, value in record.headers or ()]
        return cls(name, offset, record._replace(headers=headers))


class _Term:
    """One membership in the relays' group: waits for partition 0, then delivers until a revocation."""

    def __init__(self, runtime: ClientRuntime, topic: str, revise: Revision | None) -> None:
        name = delay_topic(topic)
        source = TypedTopic(runtime, name, BYTES, BYTES)
        options = ReadOptions(
            group=name,
            enable_auto_commit=False,
            auto_offset_reset="earliest",
            isolation_level="read_committed",
            on_revoked=self._revoked,
            on_lost=self._revoked,
        )
        self._runtime = runtime
        self._topic = topic
        self._revise = revise
        self._partition = TopicPartition(name, 0)
        self._feed = RecordFeed(runtime, [name], lambda _: source, options, auxiliary=True)
        self.writer = TransactionWriter(runtime, name, BURST_TIMEOUT_MS, copies=True)
        self._capacity = producer_options(runtime.settings).buffer_size
        self._timetable: Timetable[_Delayed] | TimetableFile[_Delayed] = Timetable(self._capacity)
        self._may_use_file = True
        self._marker: bytes | None = None
        self._is_over = False
        self.has_begun = False

    def _revoked(self, partitions: Partitions) -> None:
        self._is_over |= self._partition in partitions

    async def run(self) -> None:
        await self._feed.open()
        try:
            while self._partition not in self._feed.consumer.fetcher.partitions:
                await self._feed.fill(_IDLE_WAIT, 1)
                self._feed.handout.discard(self._feed.consumer.fetcher.partitions)
            await self.writer.prepare()
            await self._begin_pass()
            self.has_begun = True
            while not self._is_over:
                try:
                    await self._step()
                except TimetableFileError as error:
                    _log.warning(_WITHOUT_FILE, self._topic, error)
                    self._may_use_file = False
                    self._return_to_memory()
                    await self._begin_pass()
        finally:
            self._return_to_memory()
            try:
                await self.writer.close()
            finally:
                await self._feed.close(failing=True)

    def _return_to_memory(self) -> None:
        """Go on with an empty timetable in memory."""
        if isinstance(self._timetable, TimetableFile):
            self._timetable.close()
        self._timetable = Timetable(self._capacity)

    async def _make_room(self) -> None:
        """Find the records that did not fit, once those in memory are delivered. Delete an empty file."""
        timetable = self._timetable
        if isinstance(timetable, TimetableFile):
            if timetable.next_due == math.inf:
                self._return_to_memory()
        elif timetable.needs_pass:
            if self._may_use_file:
                self._timetable = TimetableFile(_Delayed.from_fields)
            else:
                timetable.begin_pass()
            await self._begin_pass()

    async def _begin_pass(self) -> None:
        self._marker = uuid.uuid4().bytes
        await self.writer.write([tombstone(self._topic, self._marker)])
        self._feed.handout.discard([self._partition])
        self._feed.consumer.fetcher.seek(self._partition, 0)

    async def _step(self) -> None:
        timetable = self._timetable
        wait = _IDLE_WAIT
        # Tombstones for a deleted delay topic would keep the transaction open, and hold back readers.
        if self._marker is None and self._partition.topic in self._runtime.cluster.topics:
            now_ms = self._runtime.clock_ms()
            is_current = timetable.next_due <= now_ms and await self._read_to_end()
            if is_current and (due := timetable.take(now_ms, _BATCH, BURST_BYTES)):
                await self._deliver(due)
            await self._make_room()
            wait = min(wait, (self._timetable.next_due - self._runtime.clock_ms()) / 1000)
        await self._read(wait)

    async def _read_to_end(self) -> bool:
        """Enter all records that are readable now. Returns False after the request timeout or the term."""
        feed = self._feed
        partition = self._partition
        with suppress(TimeoutError):
            async with asyncio.timeout(self._runtime.cluster.options.request_timeout):
                end = (await feed.consumer.fetcher.lookup.by_time([partition], LATEST))[partition].offset
                while not self._is_over and feed.handout.positions().get(partition, 0) < end:
                    await self._read(_END_CHECK)
            return not self._is_over
        return False

    async def _read(self, wait: float) -> None:
        handout = self._feed.handout
        await self._feed.fill(wait, 4 * _BATCH)
        handout.unpack()
        while handout.ready:
            self._enter(handout.ready.popleft())

    def _enter(self, stored: ConsumerRecord[bytes, bytes]) -> None:
        if (name := stored.raw_key) is None or stored.partition != 0:
            _log.warning(_FOREIGN, stored)
        elif name == self._marker:
            self._marker = None
        elif stored.raw_value is None:
            self._timetable.remove(name)
        elif (found := unwrapped(self._topic, stored)) is None:
            _log.warning(_FOREIGN, stored)
        else:
            due_ms, record = self._revise(name, *found) if self._revise else found
            size = _ENTRY_BYTES + encoded_size(record)
            self._timetable.add(name, stored.offset, due_ms, size, _Delayed(name, stored.offset, record))

    async def _deliver(self, due: Sequence[_Delayed]) -> None:
        """Deliver records. A refused record is isolated by bisection, and waits for the next term."""
        lookup = self._runtime.lookup
        await lookup.partition_count(self._topic)
        try:
            await lookup.partition_count(self._topic, max(delayed.record.partition or 0 for delayed in due))
            await self.writer.write(
                [delayed.record for delayed in due]
                + [tombstone(self._topic, delayed.name) for delayed in due]
            )
        except KafkaError as error:
            is_refusal = error.code in _REFUSALS or isinstance(error, UnknownTopicError)
            if not is_refusal or not self.writer.is_ready:
                raise
            if len(due) == 1:
                _log.warning(
                    "offset %d of %s is not delivered: %s", due[0].offset, self._partition.topic, error
                )
                return
            await self._deliver(due[: len(due) // 2])
            await self._deliver(due[len(due) // 2 :])


async def relay(runtime: ClientRuntime, topic: str, revise: Revision | None = None) -> None:
    """Deliver a topic's delayed records, term after term. Raises permanent errors and UnknownTopicError."""
    extra_ms = 0
    backoff = Backoff(RESTARTS)
    while True:
        term = _Term(runtime, topic, revise)
        term.writer.extra_ms = extra_ms
        try:
            await term.run()
        except KafkaError as error:
            if not is_transient(error) or isinstance(error, UnknownTopicError):
                raise
            _log.info("the relay of %s starts over: %s", topic, error)
            if term.has_begun:
                backoff.reset()
            await backoff.pause()
        extra_ms = term.writer.extra_ms


class DelayRelays:
    """Runs relays in the background, one for each topic."""

    def __init__(self, runtime: ClientRuntime, revise: Revision | None = None) -> None:
        self._runtime = runtime
        self._revise = revise
        self._relays: dict[str, asyncio.Task[None]] = {}
        self._lookups: list[asyncio.Task[None]] = []
        self._is_closed = False

    def serves(self, topic: str) -> bool:
        """Whether the topic's relay is running."""
        return topic in self._relays and not self._relays[topic].done()

    def start(self, topic: str) -> None:
        """Start the topic's relay. The relay ends when the delay topic is deleted."""
        if not self.serves(topic) and not self._is_closed:
            self._relays[topic] = asyncio.create_task(self._relay(topic))

    def follow(self, topics: Callable[[], Sequence[str]]) -> None:
        """Start a relay for each of the `topics()`, as soon as that topic has a delay topic."""
        self._lookups.append(asyncio.create_task(self._follow(topics)))

    async def close(self) -> None:
        """Stop all relays."""
        self._is_closed = True
        tasks = [*self._lookups, *self._relays.values()]
        for task in tasks:
            if not task.cancelling():
                task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    async def _follow(self, topics: Callable[[], Sequence[str]]) -> None:
        now = asyncio.get_running_loop().time
        denied_until: dict[str, float] = {}
        while True:
            denied_until = {name: until for name, until in denied_until.items() if until > now()}
            unserved = [delay_topic(topic) for topic in topics() if not self.serves(topic)]
            if names := [topic for topic in unserved if topic not in denied_until]:
                with suppress(KafkaError, *CONNECTION_FAILURES):  # the reader reports the cluster's failures
                    response = await self._runtime.cluster.metadata(names)
                    for found in describe_topics(response):
                        self.start(found.name.removeprefix(DELAY_PREFIX))
                    for topic in response.topics:
                        if topic.name and topic.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                            denied_until[topic.name] = now() + _DENIED_PAUSE
            await asyncio.sleep(_LOOKUP_INTERVAL)

    async def _relay(self, topic: str) -> None:
        backoff = Backoff(RESTARTS)
        while True:
            try:
                await relay(self._runtime, topic, self._revise)
            except UnknownTopicError:
                if not {topic, delay_topic(topic)} <= self._runtime.cluster.topics.keys():
                    return
                await backoff.pause()  # a sender has created the delay topic again
            except KafkaError as error:
                _log.warning("this client cannot deliver the delayed records of %s: %s", topic, error)
                await backoff.pause(_LASTING_PAUSE)


def relay_beside[K, V](runtime: ClientRuntime, feed: RecordFeed[K, V], options: ReadOptions) -> None:
    """Deliver the delayed records of an open feed's topics, until the feed closes."""
    if options.get("deliver_delayed", True):
        relays = DelayRelays(runtime)
        relays.follow(lambda: feed.topic_names)
        feed.companions.push_async_callback(relays.close)
        feed.before_end = lambda: await_due(runtime, feed.consumer.topics.names)
