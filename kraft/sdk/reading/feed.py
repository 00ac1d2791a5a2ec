"""Drives a reader's consumer: opens and closes the consumer, and moves fetched records to the handout."""

import asyncio
import logging
import math
import re
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AsyncExitStack
from enum import Enum, auto
from functools import cache, cached_property
from typing import TYPE_CHECKING, cast

from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.consuming.addresses import parts_for
from kraft.client.consuming.fetcher import Fetched
from kraft.client.consuming.lazy_records import LazyRecords
from kraft.client.consuming.topic_consumer import TopicConsumer
from kraft.client.consuming.watched_topics import TopicSelection
from kraft.client.group_consumer import GroupConsumer
from kraft.sdk.closing import cleanup_timeout
from kraft.sdk.errors import (
    CLOSED,
    DENIED,
    ClientClosedError,
    UnknownTopicError,
    UsageError,
    explain,
    explained,
)
from kraft.sdk.health import Vitals
from kraft.sdk.outages import OutageWait
from kraft.sdk.reading.handout import Handout
from kraft.sdk.reading.holders import WAITING_THREAD
from kraft.sdk.reading.member import ReadingMember
from kraft.sdk.reading.options import ReadOptions, reader_fetch_options, reader_settings
from kraft.sdk.runtime import ClientRuntime
from kraft.sdk.schemas.errors import RegistryOutageError
from kraft.sdk.typed_topic import TypedTopic

if TYPE_CHECKING:
    from kraft.client.consuming.offset_lookup import TopicPartition
    from kraft.sdk.reading.loops import LoopTracer
    from kraft.sdk.telemetry.operations import ClientTelemetry
    from kraft.sdk.telemetry.reading import ReadObserver

_log = logging.getLogger(__name__)

_TURN = 0.01
"""Seconds for which ready records are handed out before the event loop and the group get a turn."""

_SLOW_HANDLER = 0.25
_CATCH_UP_PAUSE = 0.005
"""Seconds that the event loop gets after a slow handler, which may have blocked a commit or a join."""

_LONGEST_POLL = 1.0
"""Seconds between checks for missing topics."""

_SAME_INSTANCE = "Another reader has this group_instance_id. Use another id, or wait until its session ends."
_ADVICE = {
    ErrorCode.FENCED_INSTANCE_ID: _SAME_INSTANCE,
    ErrorCode.UNRELEASED_INSTANCE_ID: _SAME_INSTANCE,
    ErrorCode.INCONSISTENT_GROUP_PROTOCOL: "Let the other members offer cooperative-sticky or range.",
    ErrorCode.INVALID_SESSION_TIMEOUT: "Keep session_timeout_ms within the broker's limits for groups.",
    ErrorCode.UNSUPPORTED_VERSION: "Leave out group_protocol, or upgrade the brokers.",
    ErrorCode.OFFSET_OUT_OF_RANGE: "Call seek(), or set auto_offset_reset.",
    ErrorCode.CORRUPT_MESSAGE: "Call seek() to skip the batch.",
}


class _State(Enum):
    NEW = auto()
    OPEN = auto()
    STOPPED = auto()
    """No more records are handed out. The records in hand may still be finished."""
    CLOSING = auto()
    """Rebalance callbacks may still use the reader."""
    CLOSED = auto()


class RecordFeed[K, V]:
    """The consumer of one reader, with or without a group.

    An `auxiliary` feed serves the SDK itself: it is never a static member, and only its owner closes it.
    """

    def __init__(
        self,
        runtime: ClientRuntime,
        topics: TopicSelection,
        topic_named: Callable[[str], TypedTopic[K, V]],
        options: ReadOptions,
        *,
        auxiliary: bool = False,
    ) -> None:
        settings = reader_settings(runtime.settings, options)
        self.settings = settings
        if auxiliary:
            settings.pop("group_instance_id", None)
        self._is_auxiliary = auxiliary
        self.companions = AsyncExitStack()
        """Background work that ends with the feed."""
        self.member: ReadingMember[K, V] | None = None
        self.consumer: GroupConsumer | TopicConsumer
        self.indexes = options.get("partitions")
        self.stable_only = options.get("stable_only", False)
        if "group_id" in settings:
            self.member = ReadingMember(runtime.cluster, topics, settings, topic_named)
            self.consumer = self.member.consumer
            self.handout = self.member.handout
            self.member.add_callbacks(
                options.get("on_assigned"), options.get("on_revoked"), options.get("on_lost")
            )
        else:
            fetching = reader_fetch_options(settings)
            max_age = settings["metadata_max_age_ms"] / 1000
            self.consumer = TopicConsumer(runtime.cluster, topics, fetching, max_age, self.indexes)
            self.handout = Handout(self.consumer.fetcher, topic_named)
        self.turn_ends = math.inf
        """The `time.monotonic` at which `fill` is due. uvloop's clock stands still while a handler blocks."""
        self.is_filling = False
        self.before_end: Callable[[], Awaitable[None]] | None = None
        """Runs once, before a reader that stops at the end looks up that end."""
        self.progress: Callable[[], dict[TopicPartition, int]] = self.handout.handled
        """Gives the first unfinished offset of each assigned partition."""
        self.observer: ReadObserver | None = None
        self.trace_loop: LoopTracer | None = None
        if runtime.telemetry is not None and not auxiliary:
            self._observe(runtime.telemetry)
        self.is_driven = False
        """Whether a handler calls `fill`, so that no other task may."""
        self._runtime = runtime
        self.runs_unattended = False
        """Whether the feed serves a background handler without an end, which waits for missing topics."""
        self._wait_for_topics = isinstance(topics, re.Pattern) or options.get("wait_for_topics")
        self._longest_poll = min(_LONGEST_POLL, settings["metadata_max_age_ms"] / 1000)
        self._state = _State.NEW
        self._closed = asyncio.Event()
        self._closed_by_client = False
        self._is_closed_early = False
        self.drain_timeout = settings["drain_timeout_ms"] / 1000
        """Seconds for which a revocation or an orderly end waits for started records."""

    @property
    def cleanup_timeout(self) -> float:
        """Seconds for which one clean-up may delay an exception or other work."""
        return cleanup_timeout(self.settings)

    @property
    def topic_names(self) -> tuple[str, ...]:
        """The topics that the feed reads now."""
        return self.consumer.topics.names

    @property
    def _needs_topics(self) -> bool:
        return not (self.runs_unattended if self._wait_for_topics is None else self._wait_for_topics)

    @property
    def is_new(self) -> bool:
        """Whether the feed has not been opened yet."""
        return self._state is _State.NEW

    @property
    def has_ended(self) -> bool:
        """Whether the application has closed the reader. A closed client raises ClientClosedError."""
        if self._closed_by_client:
            raise ClientClosedError(CLOSED)
        return self._state not in (_State.NEW, _State.OPEN)

    @property
    def is_closing(self) -> bool:
        """Whether the last revocation is under way."""
        return self._state is _State.CLOSING

    def wait_for(self, need: str) -> OutageWait:
        """Make a wait of the feed's handler, which ends with the feed at the latest."""
        reader = f"a handler of {', '.join(self.topic_names) or 'a pattern'}"
        wait = OutageWait(_log, self._runtime.part(Vitals).warnings, f"{reader} waits for {need}")
        self.companions.callback(wait.end)
        return wait

    @cached_property
    def _schema_wait(self) -> OutageWait:
        return self.wait_for("the schemas of its records")

    def _observe(self, telemetry: ClientTelemetry) -> None:
        from kraft.sdk.telemetry.reading import ReadObserver

        self.observer = ReadObserver(telemetry, self.settings.get("group_id"))
        self.trace_loop = self.observer.loop
        if self.member is not None:
            self.member.measured_commit = self.observer.committing

    def adopt_outputs(self) -> None:
        """Let the group's commits wait for the caller's `send_soon`. The caller is the application."""
        if self.member is not None:
            self.member.outputs.adopt()

    def check(self) -> None:
        """Raise UsageError or ClientClosedError unless the reader can be used."""
        self._runtime.check()
        if self._state in (_State.NEW, _State.CLOSED):
            block = "with" if WAITING_THREAD.get() else "async with"
            raise UsageError(
                f"The reader is not open. Write `{block} topic.read() as records:`, or call open() first."
            )

    async def open(self) -> None:
        """Look up the topics. Without a group, fix the starting positions."""
        self._runtime.check()
        if self._state is not _State.NEW:
            raise UsageError("A reader can be opened only once. Call read() again.")
        # A regular client raises the errors of opening to its caller. A lazy client has nobody to tell.
        may_wait = not self._needs_topics and (self._wait_for_topics or self._runtime.is_lazy)
        if not may_wait:
            for name in self.topic_names:
                await self._check_partitions(name)
        with explained():
            await self.consumer.topics.refresh()
            if may_wait and not self._wait_for_topics:
                for name in self.topic_names:
                    if name in self._runtime.cluster.topics:
                        await self._check_partitions(name)
                    else:
                        _log.warning("topic %s does not exist, so its handler waits for it", name)
            if isinstance(self.consumer, TopicConsumer):
                await self.consumer.start()
        self._runtime.check()
        _keep_heap_warm()
        self._state = _State.OPEN
        if not self._is_auxiliary:
            self._runtime.on_close(self._close_with_client)
            self._runtime.part(Vitals).feeds[self] = None
        if self.observer is not None:
            fetcher = self.consumer.fetcher
            self.observer.watch_lag(fetcher, lambda: self.progress())  # noqa: PLW0108 - a flow replaces it
            self.companions.push_async_callback(self.observer.close)
        if self.member is not None:
            self.member.start()
        if self._is_closed_early:
            self.stop()

    async def _check_partitions(self, topic: str) -> None:
        count = await self._runtime.partition_count(topic)
        if max(self.indexes or (0,)) >= count:
            raise UnknownTopicError(f"Topic {topic!r} has partitions 0 to {count - 1}. Correct partitions=.")

    def limit_waits(self) -> None:
        """Let `close_timeout_ms` bound the commits from now on, because the reader is about to close."""
        if self.member is not None:
            self.member.close_limit.begin()

    def stop(self) -> None:
        """Hand out no more records, but stay in the group until `close`."""
        if self._state is _State.OPEN:
            self._state = _State.STOPPED
            self.turn_ends = -math.inf
            self.limit_waits()

    @property
    def is_stopped(self) -> bool:
        """Whether the feed is between `stop` and `close`."""
        return self._state is _State.STOPPED

    async def close(self, *, failing: bool) -> None:
        """Commit, leave the group, and stop fetching. A second call waits for the first.

        A feed that is not open yet will hand out no record.
        """
        self._is_closed_early |= self.is_new
        if self._state is _State.CLOSING:
            await self._closed.wait()
        if self._state not in (_State.OPEN, _State.STOPPED):
            return
        self._runtime.check()
        self._state = _State.CLOSING
        self.turn_ends = -math.inf
        self._runtime.part(Vitals).feeds.pop(self, None)
        try:
            async with self.companions:
                await (self.consumer.close() if self.member is None else self.member.close(failing=failing))
        finally:
            self._state = _State.CLOSED
            self._closed.set()
            self._runtime.forget(self._close_with_client)

    async def _close_with_client(self) -> None:
        self._closed_by_client = self._state is _State.OPEN
        await self.close(failing=True)

    async def fill(self, max_wait: float, max_records: int) -> bool:
        """Handle rebalances, and poll once if the handout is empty. Returns False if the reader has ended.

        May return before `max_wait` without records. A cancellation loses no record.
        """
        if self.has_ended:
            return False
        self.check()
        if self.member is not None:
            self.member.outputs.check()
        if self.is_filling:
            raise UsageError("Another task is waiting on this reader. Give each task a reader of its own.")
        handout = self.handout
        self.is_filling = True
        try:
            if time.monotonic() > self.turn_ends + _SLOW_HANDLER:
                await asyncio.sleep(_CATCH_UP_PAUSE)
            self.turn_ends = time.monotonic()  # after a failure, the waiting records may lack their schemas
            if max_records and (handout.waiting or handout.ready):
                max_wait = 0
                max_records = 0
            await self._poll(min(max_wait, self._longest_poll), max_records)
            await self._fetch_schemas()
        finally:
            self.is_filling = False
        if self.has_ended:
            return False
        self.turn_ends = time.monotonic() + _TURN
        return True

    async def _fetch_schemas(self) -> None:
        """A background handler outlasts a registry's outage, and fetches the waiting records again."""
        if not self.handout.waiting:
            return
        try:
            await self.handout.prepare()
        except RegistryOutageError as error:
            if not self.runs_unattended:
                raise
            self.handout.put_back({fetched.partition for fetched in self.handout.waiting})
            await self._schema_wait.pause(error)
        else:
            self._schema_wait.end()

    async def _poll(self, max_wait: float, max_records: int) -> None:
        if self._needs_topics:
            for name in self.consumer.topics.missing:
                self.consumer.topics.look(asyncio.get_running_loop().time())
                raise UnknownTopicError(
                    f"Topic {name!r} was deleted. Create the topic, or pass wait_for_topics=True."
                )
        try:
            fetched = await self.consumer.poll(max_wait, max_records)
        except KafkaError as error:
            if error.code in DENIED:
                raise explain(error) from None
            if type(error) is not KafkaError or error.code not in _ADVICE:
                raise
            raise KafkaError(error.code, f"{error.message}. {_ADVICE[error.code]}") from error
        if self.member is not None:
            fetched = list(_addressed_to(self.settings["group_id"], fetched))
        self.handout.add(fetched)
        if self.observer is not None:
            self.observer.fetched(fetched)
        if self.member is not None and self.member.consumer.is_holding_back:
            self.handout.put_back(set(self.member.consumer.assignment))


def _addressed_to(group: str, runs: list[Fetched]) -> Iterator[Fetched]:
    for run in runs:
        for part in parts_for(cast(LazyRecords, run.records), run.partition.topic, group):
            yield run if part is run.records else Fetched(run.partition, part, run.high_watermark)


@cache
def _keep_heap_warm() -> None:
    """Free one large block, whose pages are never touched.

    glibc keeps twice the size of the largest freed block (mallopt(3)). Otherwise the heap shrinks after each
    response, and page faults take a third of the time for records of 1 KiB.
    """
    bytes(8 * 1024 * 1024)
