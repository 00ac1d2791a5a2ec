"""Synchronous transactions, and the loop of `Topic.process`."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from datetime import datetime
from functools import partial
from threading import current_thread
from typing import TYPE_CHECKING, Self

from kraft.sdk.outgoing import HeadersLike
from kraft.sdk.reading.holders import BlockStart
from kraft.sdk.reading.loops import watched
from kraft.sync.background import BackgroundHandler, start_in_background
from kraft.sync.handlers import BlockingHandling
from kraft.sync.loop_thread import LoopThread
from kraft.sync.typed_topic import SyncTypedTopic

if TYPE_CHECKING:
    from kraft.sdk.flows.durations import Duration
    from kraft.sdk.flows.processing import AsyncProcessor, AsyncRecordTransaction
    from kraft.sdk.flows.transactions import AsyncTransaction


class SyncTransaction:
    """An open transaction, from `Client.transaction`."""

    def __init__(self, loop: LoopThread, twin: AsyncTransaction) -> None:
        self._loop = loop
        self._twin = twin

    def send[K, V](
        self,
        topic: SyncTypedTopic[K, V],
        value: V,
        *,
        key: K | None = None,
        headers: HeadersLike | None = None,
        partition: int | None = None,
        timestamp: datetime | int | None = None,
        after: Duration | datetime | None = None,
        priority: int = 0,
    ) -> None:
        """Add a record to the transaction, without waiting for a broker. Keywords are as in `Topic.send`."""
        target = topic.twin if isinstance(topic, SyncTypedTopic) else topic
        self._loop.call(
            lambda: self._twin.send(
                target,
                value,
                key=key,
                headers=headers,
                partition=partition,
                timestamp=timestamp,
                after=after,
                priority=priority,
            )
        )


class SyncRecordTransaction[K, V](SyncTransaction):
    """One input `record` of `Topic.process`. The record's offset and its output are committed together."""

    _twin: AsyncRecordTransaction[K, V]

    def __init__(self, loop: LoopThread, twin: AsyncRecordTransaction[K, V], block: BlockStart) -> None:
        super().__init__(loop, twin)
        self._block = block
        self.record = twin.record

    def commit(self) -> None:
        """Finish this record, and wait until its output is committed; raises CommitFailedError."""
        self._loop.call(self._twin._commit, self._block.call_site())


class SyncProcessor[K, V]:
    """The loop of `Topic.process`: `for tx in processor`, optionally inside `with processor`."""

    def __init__(self, loop: LoopThread, twin: AsyncProcessor[K, V]) -> None:
        self._loop = loop
        self._twin = twin
        self._is_entered = False
        self._block = BlockStart()

    def __enter__(self) -> Self:
        self._loop.call(self._twin.__aenter__)
        self._block = BlockStart()
        self._is_entered = True
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self._loop.clean_up(self._twin.__aexit__, kind, self._block.error(error), traceback)

    def __iter__(self) -> Iterator[RecordTransaction[K, V]]:
        self._twin._check_looping()
        trace = self._twin._feed.trace_loop
        if self._is_entered:
            return watched(self, self.__next__, current_thread(), self._twin._endings, trace)
        bare = self._without_block()
        return watched(bare, bare.__next__, current_thread(), None, trace)

    def _without_block(self) -> Iterator[RecordTransaction[K, V]]:
        with self:
            self._is_entered = False  # a second loop must fail to open the processor
            yield from iter(self.__next__, None)

    def __next__(self) -> RecordTransaction[K, V]:
        self._twin._feed.adopt_outputs()
        return RecordTransaction(self._loop, self._loop.next_of(self._twin.__anext__), self._block)

    def handle(
        self,
        handler: Callable[[RecordTransaction[K, V]], object],
        *,
        concurrency: int = 1,
        timeout: Duration = 300,
    ) -> None:
        """Call a function with each record's transaction, on up to `concurrency` threads at once."""
        self._handling(handler, concurrency, timeout).wait()

    def handle_in_background(
        self,
        handler: Callable[[RecordTransaction[K, V]], object],
        *,
        concurrency: int = 1,
        timeout: Duration = 300,
        on_failure: Callable[[Exception], object] | None = None,
    ) -> BackgroundHandler:
        """Start `handle` on other threads. A death is reported as by `Reader.handle_in_background`."""
        from kraft.sdk.flows.handling import checked_timeout

        checked_timeout(handler, concurrency, timeout)
        handling = self._handling(handler, concurrency, timeout)
        return start_in_background(self._loop, self._twin._in_background, handling, on_failure)

    def _handling(
        self, handler: Callable[[RecordTransaction[K, V]], object], concurrency: int, timeout: Duration
    ) -> BlockingHandling:
        handle = partial(self._twin.handle, concurrency=concurrency, timeout=timeout)
        convert = partial(RecordTransaction[K, V], self._loop, block=self._block)
        return BlockingHandling(self._loop, handle, handler, convert)

    def stop(self) -> None:
        """End the loop or `handle` after the started records. Any thread or signal handler may call this."""
        self._twin.stop()


Transaction = SyncTransaction
RecordTransaction = SyncRecordTransaction
Processor = SyncProcessor
