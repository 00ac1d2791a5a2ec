"""Private queues, for remote control, events and replies: they live in the memory of one process.

The process follows the topic of each exchange that has a private queue here, from the moment of the binding.
A record's key is its routing key. The default exchange, "", reaches a queue by its name.
"""

import asyncio
import logging
import uuid
from collections import OrderedDict, deque
from collections.abc import Callable
from contextlib import AsyncExitStack, suppress
from typing import NamedTuple

from kafkawire.errors import KafkaError
from kraft.celery.bindings import Announcement, StoredBindings
from kraft.celery.routing import Binding, is_generated, is_remote_control, is_result_queue
from kraft.celery.spans import read_span, span_feed
from kraft.celery.topics import Topics
from kraft.client.consuming.offset_lookup import EARLIEST, LATEST, TopicPartition
from kraft.client.producing.outbox import HeaderList
from kraft.client.retries import RESTARTS, Backoff
from kraft.sdk.errors import explained
from kraft.sdk.flows.side_feeds import SideFeed, next_records, side_feed
from kraft.sdk.outages import OutageLog
from kraft.sdk.reading.records import ConsumerRecord
from kraft.sdk.runtime import ClientRuntime

_log = logging.getLogger(__name__)

MOST_MESSAGES = 100_000
"""Unread messages of one private queue and priority step. The oldest message gives way."""
MOST_UNUSED = 1000
"""Private queues without a consumer. The oldest queue gives way."""
_MOST_EXPECTED = 20_000
"""Result queues that can be filled from the topic when they are declared. The oldest queue gives way."""
_SKEW_MS = 300_000
"""How far a worker's clock, which stamps a result, may be behind this process's clock."""
_STEP = "kraft.celery.step"
_IDLE_WAIT = 60.0
_BATCH = 1000


class Messages:
    """The unread messages of a private queue, the most urgent step first. Any thread may take a message."""

    def __init__(self) -> None:
        self._by_step = {0: deque[bytes](maxlen=MOST_MESSAGES)}

    def __len__(self) -> int:
        return sum(map(len, self._by_step.values()))

    def of_step(self, step: int) -> deque[bytes]:
        """The messages of one priority step. Only the client's thread may ask for a new step."""
        if step not in self._by_step:  # other threads may be iterating, so the dictionary is replaced
            steps = sorted({step, *self._by_step})
            self._by_step = {
                known_step: self._by_step.get(known_step, deque(maxlen=MOST_MESSAGES)) for known_step in steps
            }
        return self._by_step[step]

    def popleft(self) -> bytes:
        """Take the next message; raises IndexError."""
        return next(filter(None, self._by_step.values()), self._by_step[0]).popleft()

    def clear(self) -> None:
        """Delete all messages."""
        for messages in self._by_step.values():
            messages.clear()


def step_headers(step: int) -> HeaderList | None:
    """The headers that tell private queues a record's priority step, from 0 to 9."""
    return [(_STEP, b"%d" % step)] if step else None


def _step_of(record: ConsumerRecord[bytes, bytes]) -> int:
    digit = dict(record.headers).get(_STEP) or b""
    return int(digit) if len(digit) == 1 and digit.isdigit() else 0


class Mailbox:
    """One private queue. `ring` wakes its consumer, and any thread may take `messages`."""

    def __init__(self, name: str, since_ms: int) -> None:
        self.name = name
        self.since_ms = since_ms
        self.messages = Messages()
        self.bindings: set[Binding] = set()
        self.ring: Callable[[], None] | None = None
        self.is_released = False
        """Whether the queue is bound, and its consumer has ended."""
        self._has_overflown = False

    @property
    def is_reached_by_name(self) -> bool:
        """False for Celery's own bound queues, so that a worker need not read all results."""
        is_celerys = self.name.endswith(".pidbox") or self.name.startswith(("celeryev.", "bcast."))
        return not (self.bindings and is_celerys)

    def put(self, value: bytes, *, first: bool = False, step: int = 0) -> None:
        """Add a message."""
        messages = self.messages.of_step(step)
        if len(messages) == MOST_MESSAGES and not self._has_overflown:
            self._has_overflown = True
            _log.warning("private queue %r has %d unread messages, and drops some", self.name, MOST_MESSAGES)
        (messages.appendleft if first else messages.append)(value)
        if (ring := self.ring) is not None:
            ring()


class Results(NamedTuple):
    """The queues of `rpc://`, which a closed client leaves to the process's next client."""

    mailboxes: list[Mailbox]
    position: int | None
    expected: OrderedDict[str, int]


class Mailboxes:
    """The private queues of one client. Other threads may only look up names in `by_name` and `expected`."""

    def __init__(
        self, runtime: ClientRuntime, topics: Topics, stored: StoredBindings, results: Results | None
    ) -> None:
        mailboxes, position, expected = results or ([], None, OrderedDict())
        self.by_name = {mailbox.name: mailbox for mailbox in mailboxes}
        self.expected = expected
        """The time from which replies may have come, for each reply queue that is not filled yet."""
        self.are_followed = not mailboxes
        """False while `follow` has work."""
        self._runtime = runtime
        self._topics = topics
        self._stored = stored
        self._tails: dict[str, asyncio.Task[None]] = {}
        self._positions = {} if position is None else {"": position}
        """The offset of each followed exchange's next record."""
        self._announced: set[Announcement] = set()
        self._owner = uuid.uuid4().hex
        self._changing = asyncio.Lock()
        runtime.on_close(self._close, early=True)

    def leave_results(self) -> Results | None:
        """Give up the result queues before the client closes. The caller holds the event loop's lock."""
        mailboxes = [self.by_name.pop(name) for name in list(self.by_name) if is_result_queue(name)]
        position = self._positions.get("") if mailboxes else None
        return Results(mailboxes, position, self.expected) if mailboxes or self.expected else None

    def expect(self, name: str) -> None:
        """Note that a reply may come for a queue that is declared only later, or never."""
        if name not in self.by_name and name not in self.expected and is_generated(name):
            self._expect_since(name, self._runtime.clock_ms())

    def _expect_since(self, name: str, since_ms: int) -> None:
        self.expected[name] = since_ms
        if len(self.expected) > _MOST_EXPECTED:
            self.expected.popitem(last=False)

    def declare(self, name: str) -> None:
        """Add a queue. The queue receives by its name from the next `follow` on."""
        unused = [mailbox for mailbox in self.by_name.values() if mailbox.ring is None]
        if len(unused) >= MOST_UNUSED:
            oldest = self.by_name.pop(unused[0].name)
            if is_result_queue(oldest.name):
                self._expect_since(oldest.name, oldest.since_ms)
            elif oldest.messages or not oldest.is_released:
                _log.warning("private queue %r is deleted: %d have no consumer", oldest.name, len(unused))
        self.by_name.setdefault(name, Mailbox(name, self.expected.get(name, self._runtime.clock_ms())))
        self.are_followed = False

    async def bind(self, binding: Binding, *, is_bound: bool) -> None:
        """Add or remove a binding. The queue gets each message that is published after this call."""
        if (mailbox := self.by_name.get(binding.queue)) is not None:
            (mailbox.bindings.add if is_bound else mailbox.bindings.discard)(binding)
        await self.follow()

    async def release(self, name: str) -> None:
        """Note the end of a bound queue's consumer. As on Redis, only a broadcast's queue ends with it."""
        if (mailbox := self.by_name.get(name)) is not None:
            mailbox.is_released = True
            if not mailbox.is_reached_by_name or all(
                binding.kind == "fanout" for binding in mailbox.bindings
            ):
                await self.delete(name)

    async def delete(self, name: str) -> None:
        """Remove a queue with its messages."""
        self.by_name.pop(name, None)
        await self._let_go()

    def _exchanges(self) -> set[str]:
        bound = {binding.exchange for mailbox in self.by_name.values() for binding in mailbox.bindings}
        return bound | {""} if any(mailbox.is_reached_by_name for mailbox in self.by_name.values()) else bound

    def _announcements(self) -> set[Announcement]:
        mailboxes = self.by_name.values()
        names = [
            mailbox.name
            for mailbox in mailboxes
            if mailbox.is_reached_by_name and not is_generated(mailbox.name)
        ]
        bindings = [binding for mailbox in mailboxes for binding in mailbox.bindings]
        return {Announcement(queue=name, owner=self._owner) for name in names} | {
            Announcement(binding.exchange, binding.kind)
            for binding in bindings
            if not is_remote_control(binding.exchange)
        }

    async def follow(self) -> None:
        """Follow the topics of exactly the exchanges that have queues, and tell the senders of the queues."""
        async with self._changing:
            while True:
                if missing := self._exchanges() - self._tails.keys():
                    exchange = min(missing)
                    opened = AsyncExitStack()
                    feed = await self._open(exchange, opened)
                    self._tails[exchange] = asyncio.create_task(self._tail(exchange, feed, opened))
                    await asyncio.sleep(0)  # the task must begin, or its cancellation leaves the feed open
                elif late := [mailbox for name, mailbox in self.by_name.items() if name in self.expected]:
                    await self._fill(late[0])
                elif untold := self._announcements() - self._announced:
                    await self._stored.add(announcement := untold.pop())
                    self._announced.add(announcement)
                else:
                    break
            self.are_followed = True
        await self._let_go()

    async def _let_go(self) -> None:
        """End the tails and the announcements of deleted queues. An exchange's announcement stays."""
        wanted = self._exchanges()
        tails = [self._tails.pop(name) for name in sorted(self._tails.keys() - wanted)]
        self._positions = {name: position for name, position in self._positions.items() if name in wanted}
        for tail in tails:
            tail.cancel()
        await asyncio.gather(*tails, return_exceptions=True)
        if gone := {
            announcement
            for announcement in self._announced
            if announcement.queue and announcement.queue not in self.by_name
        }:
            self._announced -= gone
            with suppress(KafkaError):  # as after a killed process
                await self._stored.remove(gone, confirms=False)

    async def _open(self, exchange: str, opened: AsyncExitStack) -> SideFeed:
        """Open a feed at the topic's end. An exchange with a position first gets the records since then."""
        partition = TopicPartition(await self._topics.of_exchange(exchange), 0)
        async with AsyncExitStack() as opening:
            # A command of the remote control must never come twice, while a result may.
            reset = "latest" if exchange else "earliest"
            feed = await opening.enter_async_context(
                side_feed(self._runtime, partition.topic, auto_offset_reset=reset)
            )
            end = await self._offset(feed, partition, LATEST)
            if (start := self._positions.get(exchange, end)) != end:
                first = await self._offset(feed, partition, EARLIEST)
                if start < first:
                    _log.warning("%d messages of %s have expired unread", first - start, partition.topic)
                elif start > end:  # the topic was created anew, or has lost records
                    start = end if exchange else first
                async for records in read_span(feed, partition, max(start, first), end):
                    self._sort(exchange, records)
            feed.handout.seek({partition: end})
            self._positions[exchange] = end
            opened.push_async_exit(opening.pop_all())
        return feed

    async def _offset(self, feed: SideFeed, partition: TopicPartition, time: int) -> int:
        with explained():
            async with asyncio.timeout(self._runtime.cluster.options.request_timeout):
                return (await feed.consumer.fetcher.lookup.by_time([partition], time))[partition].offset

    async def _fill(self, mailbox: Mailbox) -> None:
        """Read the results that came before their queue was declared."""
        partition = TopicPartition(await self._topics.of_exchange(""), 0)
        earlier = deque[bytes]()
        end = self._positions.get("", 0)
        key = mailbox.name.encode()
        mailbox.messages.clear()
        async with span_feed(self._runtime, partition.topic) as feed:
            if (start := await self._offset(feed, partition, mailbox.since_ms - _SKEW_MS)) >= 0:
                async for records in read_span(feed, partition, start, end):
                    earlier += (record.raw_value or b"" for record in records if record.raw_key == key)
        for value in reversed(earlier):
            mailbox.put(value, first=True)
        self.expected.pop(mailbox.name, None)

    async def _tail(self, exchange: str, feed: SideFeed | None, opened: AsyncExitStack) -> None:
        backoff = Backoff(RESTARTS)
        subject = f"messages of exchange {exchange!r}"
        outage = OutageLog(_log, f"{subject} are delayed", f"{subject} arrive again")
        while True:
            try:
                async with opened:
                    feed = feed or await self._open(exchange, opened)
                    outage.succeeded()
                    while True:
                        self._sort(exchange, await next_records(feed, _IDLE_WAIT, _BATCH))
            except KafkaError as error:
                outage.failed(error)
            feed = None
            await backoff.pause()

    def _sort(self, exchange: str, records: list[ConsumerRecord[bytes, bytes]]) -> None:
        for record in records:
            key = (record.raw_key or b"").decode(errors="replace")
            value = record.raw_value or b""
            self._positions[exchange] = record.offset + 1
            if exchange:
                for mailbox in self.by_name.values():
                    if any(bound.exchange == exchange and bound.matches(key) for bound in mailbox.bindings):
                        mailbox.put(value, step=_step_of(record))
            elif key in self.by_name:
                self.by_name[key].put(value, step=_step_of(record))

    async def _close(self) -> None:
        self.by_name.clear()
        await self._let_go()
