"""`Topic.table`: the latest value of each key of a topic, as a mapping that follows the topic."""

import asyncio
import logging
from collections.abc import Generator
from typing import Self

from kraft.client.retries import RESTARTS, Backoff
from kraft.sdk.errors import UnknownTopicError, UsageError, explained
from kraft.sdk.reading.ends import CHECK_INTERVAL, EndOffsets
from kraft.sdk.reading.feed import RecordFeed
from kraft.sdk.reading.latest_records import LatestRecords, TableMapping
from kraft.sdk.reading.whole_topic import whole_topic_options
from kraft.sdk.schemas.errors import RegistryError
from kraft.sdk.typed_topic import TypedTopic

_log = logging.getLogger(__name__)

_BATCH_RECORDS = 2000
"""Records between two turns of the event loop."""
_IDLE_WAIT = 0.5
"""Seconds that a table waits for records while no `catch_up` is running."""


class AsyncTable[K, V](TableMapping[K, V]):
    """The latest value of each key: `async with topic.table() as prices`, then `prices["tea"]`.

    A table is a read-only mapping in memory, which follows its topic in the background. A tombstone deletes
    its key. `table.record(key)` gives a key's whole record, and `table.copy()` a dictionary. A table that
    cannot follow its topic any longer raises the reason at each use. A closed table keeps its last contents.
    """

    def __init__(self, topic: TypedTopic[K, V], *, stable_only: bool = False) -> None:
        super().__init__(LatestRecords(topic))
        self._topic = topic
        self._runtime = topic.runtime
        options = whole_topic_options(stable_only=stable_only)
        self._feed = RecordFeed(topic.runtime, [topic.name], lambda _: topic, options, auxiliary=True)
        self._following: asyncio.Task[None] | None = None
        self._advanced = asyncio.Event()
        self._waiting = 0
        self._first_id: bytes | None = None

    def __await__(self) -> Generator[object, None, Self]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Self:
        if self._following is not None:
            await self.catch_up()
            return self
        await self._feed.open()
        self._first_id = self._topic_id()
        self._following = asyncio.create_task(self._follow())
        self._runtime.on_close(self.close)
        try:
            await self._read_to_end()
        except BaseException:
            await self.close()
            raise
        self._latest.is_loaded = True
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        await self.close()

    async def catch_up(self) -> None:
        """Wait until the table has all records that the topic has now, such as those of your own `send`.

        Raises UnreachableError if no missing record arrives for `request_timeout_ms`, and
        OpenTransactionError if a transaction stays open.
        """
        await self._read_to_end()

    async def _read_to_end(self) -> None:
        self._check_following()
        ends = EndOffsets(self._runtime, self._feed)

        async def arrive() -> None:
            self._check_following()
            while ends.behind():
                self._advanced.clear()
                await self._advanced.wait()
                self._check_following()

        self._waiting += 1
        try:
            with explained():
                await self._feed.consumer.topics.refresh()  # another client may have added partitions
            await ends.find()
            await ends.wait_until_stable()
            await ends.while_advancing(arrive)
        finally:
            self._waiting -= 1

    async def close(self) -> None:
        """Stop following the topic. Closing twice does nothing."""
        if self._following is not None:
            self._runtime.forget(self.close)
            self._following.cancel()
            try:
                await asyncio.wait([self._following])
            finally:
                self._advanced.set()
                await self._feed.close(failing=False)

    def _check_following(self) -> None:
        self._runtime.check()
        if self._latest.failure is not None:
            raise self._latest.failure.with_traceback(None)
        if self._following is None or self._following.done():
            raise UsageError("The table is not open. Call catch_up() inside the table's `with` block.")
        self._check_same_topic()

    def _check_same_topic(self) -> None:
        if (topic_id := self._topic_id()) and self._first_id and topic_id != self._first_id:
            raise UnknownTopicError(
                f"Topic {self._topic.name!r} was deleted and recreated. Open a new table."
            )

    async def _follow(self) -> None:
        feed = self._feed
        name = self._topic.name
        try:
            while await self._fill():
                self._check_same_topic()
                feed.handout.unpack()
                while feed.handout.ready:
                    self._latest.apply(feed.handout.ready.popleft())
                self._advanced.set()
        except Exception as error:  # noqa: BLE001 - the root of a task; each use of the table raises the error
            self._latest.failure = error
            if self._latest.is_loaded:
                _log.warning("the table of %s has stopped following its topic: %s", name, error)
        finally:
            self._advanced.set()

    async def _fill(self) -> bool:
        """Wait for records. A loaded table outlasts an outage of its schema registry."""
        backoff = Backoff(RESTARTS)
        while True:
            try:
                return await self._feed.fill(CHECK_INTERVAL if self._waiting else _IDLE_WAIT, _BATCH_RECORDS)
            except RegistryError as error:
                if not self._latest.is_loaded:
                    raise
                _log.warning("the table of %s waits for its schema registry: %s", self._topic.name, error)
            await backoff.pause()

    def _topic_id(self) -> bytes | None:
        topic = self._runtime.cluster.topics.get(self._topic.name)
        return None if topic is None else topic.topic_id


Table = AsyncTable
