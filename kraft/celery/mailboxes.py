"""Private queues, for remote control, events and replies: they live in the memory of one process.

The process follows the topic of each exchange that has a private queue here, from the moment of the binding.
A record's key is its routing key.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable
from contextlib import AsyncExitStack

from kafkawire.errors import KafkaError
from kraft.celery.routing import Binding
from kraft.celery.topics import Topics
from kraft.client.retries import RESTARTS, Backoff
from kraft.sdk.flows.side_feeds import SideFeed, next_records, side_feed
from kraft.sdk.runtime import ClientRuntime

_log = logging.getLogger(__name__)

MOST_MESSAGES = 100_000
"""Unread messages of one private queue. The oldest message gives way."""
MOST_UNUSED = 1000
"""Private queues without a consumer. The oldest queue gives way."""
_IDLE_WAIT, _BATCH = 60.0, 1000


class Mailbox:
    """One private queue. `ring` wakes its consumer, and any thread may take `messages`."""

    def __init__(self) -> None:
        self.messages: deque[bytes] = deque(maxlen=MOST_MESSAGES)
        self.bindings: set[Binding] = set()
        self.ring: Callable[[], None] | None = None

    def put(self, value: bytes, *, first: bool = False) -> None:
        """Add a message."""
        (self.messages.appendleft if first else self.messages.append)(value)
        if (ring := self.ring) is not None:
            ring()


class Mailboxes:
    """The private queues of one client. Other threads may only look up names in `by_name`."""

    def __init__(self, runtime: ClientRuntime, topics: Topics) -> None:
        self.by_name: dict[str, Mailbox] = {}
        self.are_followed = True
        """False while `follow` has work."""
        self._runtime = runtime
        self._topics = topics
        self._tails: dict[str, asyncio.Task[None]] = {}
        self._changing = asyncio.Lock()
        runtime.on_close(self._close, early=True)

    def declare(self, name: str) -> None:
        """Add a queue. A queue that gets no binding receives replies, from the next `follow` on."""
        unused = [known for known, each in self.by_name.items() if each.ring is None]
        if len(unused) >= MOST_UNUSED:
            del self.by_name[unused[0]]
        self.by_name.setdefault(name, Mailbox())
        self.are_followed = False

    async def bind(self, binding: Binding, *, is_bound: bool) -> None:
        """Add or remove a binding. The queue gets each message that is published after this call."""
        if (mailbox := self.by_name.get(binding.queue)) is not None:
            (mailbox.bindings.add if is_bound else mailbox.bindings.discard)(binding)
        await self.follow()

    async def delete(self, name: str) -> None:
        """Remove a queue with its messages."""
        self.by_name.pop(name, None)
        await self._drop_tails()

    def _exchanges(self) -> set[str]:
        bound = {binding.exchange for each in self.by_name.values() for binding in each.bindings}
        return bound if all(each.bindings for each in self.by_name.values()) else bound | {""}

    async def follow(self) -> None:
        """Follow the topics of exactly the exchanges that have queues."""
        async with self._changing:
            while missing := self._exchanges() - self._tails.keys():
                exchange, opened = min(missing), AsyncExitStack()
                feed = await self._open(exchange, opened)
                self._tails[exchange] = asyncio.create_task(self._tail(exchange, feed, opened))
                await asyncio.sleep(0)  # the task must begin, or its cancellation would leave the feed open
            self.are_followed = True
        await self._drop_tails()

    async def _drop_tails(self) -> None:
        tails = [self._tails.pop(each) for each in sorted(self._tails.keys() - self._exchanges())]
        for each in tails:
            each.cancel()
        await asyncio.gather(*tails, return_exceptions=True)

    async def _open(self, exchange: str, opened: AsyncExitStack) -> SideFeed:
        topic = await self._topics.of_exchange(exchange)
        return await opened.enter_async_context(side_feed(self._runtime, topic, auto_offset_reset="latest"))

    async def _tail(self, exchange: str, feed: SideFeed | None, opened: AsyncExitStack) -> None:
        backoff = Backoff(RESTARTS)
        while True:
            try:
                async with opened:
                    feed = feed or await self._open(exchange, opened)
                    while True:
                        for each in await next_records(feed, _IDLE_WAIT, _BATCH):
                            key = (each.raw_key or b"").decode(errors="replace")
                            self._sort(exchange, key, each.raw_value or b"")
            except KafkaError as error:
                _log.warning("messages of exchange %r may be missed: %s", exchange, error)
            feed = None
            await backoff.pause()

    def _sort(self, exchange: str, key: str, value: bytes) -> None:
        if exchange:
            for each in self.by_name.values():
                if any(binding.exchange == exchange and binding.matches(key) for binding in each.bindings):
                    each.put(value)
        elif key in self.by_name:
            self.by_name[key].put(value)

    async def _close(self) -> None:
        self.by_name.clear()
        await self._drop_tails()
