"""The synchronous reader."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from datetime import datetime
from functools import partial
from threading import current_thread
from typing import TYPE_CHECKING, Literal, Self

from kraft.sdk.reading.holders import BlockStart
from kraft.sdk.reading.loops import LoopEndings, LoopTracer, watched
from kraft.sync.background import BackgroundHandler, start_in_background
from kraft.sync.handlers import BlockingHandling
from kraft.sync.loop_thread import IN_CALLBACK, LoopThread

if TYPE_CHECKING:
    from kraft.client.consuming.offset_lookup import TopicPartition
    from kraft.sdk.flows.durations import Duration
    from kraft.sdk.reading.options import ReadOptions
    from kraft.sdk.reading.reader import TopicReader
    from kraft.sdk.reading.records import ConsumerRecord, ConsumerRecords
    from kraft.sdk.runtime import ClientRuntime
    from kraft.sync.threads import Lock


def with_blocking_callbacks(loop: LoopThread, options: ReadOptions) -> ReadOptions:
    """Copy the options, with rebalance callbacks that run on the reading thread."""
    options = options.copy()
    for name in ("on_assigned", "on_revoked", "on_lost"):
        if name in options:
            options[name] = loop.in_caller(options[name])
    return options


def _locked(runtime: ClientRuntime, busy: Lock, change: Callable[..., None], *args: object) -> None:
    if not runtime.is_forked:
        with busy:
            change(*args)


class SyncReader[K, V]:
    """The records of some topics: `with topic.read() as records`, then `for record in records`.

    One thread reads, and only that thread finishes its records. Other threads may pause, resume and close the
    reader.
    """

    def __init__(self, loop: LoopThread, twin: TopicReader[K, V]) -> None:
        self._loop = loop
        self._twin = twin
        self._endings = twin._endings
        self._endings.on_failure = partial(_locked, twin.runtime, loop.busy, twin._handout.fail)
        self._endings.confirm = partial(_locked, twin.runtime, loop.busy, twin._handout.confirm)
        self._closing: asyncio.Task[None] | None = None
        self._block = BlockStart()

    def __enter__(self) -> Self:
        self._loop.call(self._twin.__aenter__)
        self._block = BlockStart()
        return self

    def open(self) -> Self:
        """Open the reader without a block, as in a notebook: `records = topic.read().open()`."""
        self._loop.call(self._twin.open)
        self._block = BlockStart()
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self._loop.clean_up(self._twin.__aexit__, kind, self._block.error(error), traceback)
        if (closing := self._closing) is not None and error is None:
            self._loop.clean_up(lambda: closing)

    def close(self) -> None:
        """End the iteration, let the current record finish, commit, and leave the group."""
        self._loop.clean_up(self._start_closing if IN_CALLBACK.get() is self._loop else self._twin.close)

    async def _start_closing(self) -> None:
        """Close in the background, because closing waits for the running rebalance callback."""
        self._closing = self._closing or asyncio.create_task(self._twin.close())

    def __iter__(self) -> Iterator[ConsumerRecord[K, V]]:
        step = self._in_own_block(self._step).__next__ if self._twin._opens_itself else self._step
        return watched(self, step, current_thread(), self._endings, self._twin._feed.trace_loop)

    def _in_own_block[T](self, step: Callable[[], T]) -> Iterator[T]:
        self._twin._job.has_block = False
        with self:
            yield from iter(step, None)

    def __next__(self) -> ConsumerRecord[K, V]:
        self._endings.note_request()
        return self._step()

    def _step(self) -> ConsumerRecord[K, V]:
        if not self._twin.runtime.is_forked:
            with self._loop.busy:
                if (record := self._twin._take_ready(current_thread())) is not None:
                    return record
        return self._loop.next_of(self._twin._step)

    def batches(self, max_records: int | None = None) -> Iterator[ConsumerRecords[K, V]]:
        """Iterate over batches of up to `max_records` records, each from one partition."""
        most = self._twin._limit(max_records, least=1)
        step: Callable[[], ConsumerRecords[K, V]] = partial(
            self._loop.next_of, partial(self._twin._batch_step, most)
        )
        if self._twin._opens_itself:
            step = self._in_own_block(step).__next__
        return _Batches(step, self._endings, self._twin._feed.trace_loop)

    def poll(self, max_wait: float = 1.0, max_records: int | None = None) -> list[ConsumerRecord[K, V]]:
        """Return up to `max_records` records, or an empty list after `max_wait` seconds without any."""
        self._twin._feed.adopt_outputs()
        return self._loop.call(self._twin.poll, max_wait, max_records)

    def handle(
        self,
        handler: Callable[[ConsumerRecord[K, V]], object],
        *,
        concurrency: int = 1,
        timeout: Duration = 300,
        until_end: bool = False,
    ) -> None:
        """Call a function for each record, on up to `concurrency` threads at once, each key in order."""
        handle = partial(self._twin.handle, concurrency=concurrency, timeout=timeout, until_end=until_end)
        BlockingHandling(self._loop, handle, handler).wait()

    def handle_in_background(
        self,
        handler: Callable[[ConsumerRecord[K, V]], object],
        *,
        concurrency: int = 1,
        timeout: Duration = 300,
        on_failure: Callable[[Exception], object] | None = None,
    ) -> BackgroundHandler:
        """Open the reader if necessary, and start `handle` on other threads. `on_failure` gets its error."""
        from kraft.sdk.flows.handling import checked_timeout

        checked_timeout(handler, concurrency, timeout)
        handle = partial(self._twin.handle, concurrency=concurrency, timeout=timeout)
        handling = BlockingHandling(self._loop, handle, handler)
        return start_in_background(self._loop, self._twin._in_background, handling, on_failure)

    def handle_batches(
        self,
        handler: Callable[[list[ConsumerRecord[K, V]]], object],
        *,
        max_records: int | None = None,
        concurrency: int = 1,
        timeout: Duration = 300,
        until_end: bool = False,
    ) -> None:
        """Like `handle`, with a list of up to `max_records` consecutive records of one partition."""
        handle = partial(self._twin.handle_batches, max_records=max_records, until_end=until_end)
        BlockingHandling(
            self._loop, partial(handle, concurrency=concurrency, timeout=timeout), handler
        ).wait()

    def handle_batches_in_background(
        self,
        handler: Callable[[list[ConsumerRecord[K, V]]], object],
        *,
        max_records: int | None = None,
        concurrency: int = 1,
        timeout: Duration = 300,
        on_failure: Callable[[Exception], object] | None = None,
    ) -> BackgroundHandler:
        """Start `handle_batches` on other threads, as `handle_in_background` starts `handle`."""
        from kraft.sdk.flows.handling import checked_timeout

        checked_timeout(handler, concurrency, timeout)
        most = self._twin._limit(max_records, least=1)
        handle = partial(
            self._twin.handle_batches, max_records=most, concurrency=concurrency, timeout=timeout
        )
        handling = BlockingHandling(self._loop, handle, handler)
        return start_in_background(self._loop, self._twin._in_background, handling, on_failure)

    def traced(
        self, records: ConsumerRecord[K, V] | Sequence[ConsumerRecord[K, V]]
    ) -> AbstractContextManager[None]:
        """Run a `with` block in the span of a record or a batch. Does nothing without `telemetry`."""
        return self._twin.traced(records)

    @property
    def assignment(self) -> tuple[TopicPartition, ...]:
        """The partitions that this reader reads."""
        return self._loop.apply(lambda: self._twin.assignment)

    @property
    def positions(self) -> dict[TopicPartition, int]:
        """The next offset of each assigned partition."""
        return self._loop.apply(lambda: self._twin.positions)

    @property
    def paused(self) -> tuple[TopicPartition, ...]:
        """The paused partitions."""
        return self._loop.apply(lambda: self._twin.paused)

    def assigned(self) -> tuple[TopicPartition, ...]:
        """Wait until the reader has at least one partition, and return the assignment."""
        return self._loop.call(self._twin.assigned)

    def pause(self, *partitions: TopicPartition | int) -> None:
        """Hand out no records of these partitions until `resume`, or until the group takes them away."""
        self._loop.apply(self._twin.pause, *partitions)

    def resume(self, *partitions: TopicPartition | int) -> None:
        """Continue paused partitions. Other partitions are ignored."""
        self._loop.apply(self._twin.resume, *partitions)

    def seek(self, offset: int | Literal["earliest", "latest"], *partitions: TopicPartition | int) -> None:
        """Continue at `offset`. Waits for the first assignment."""
        self._loop.call(self._twin.seek, offset, *partitions)

    def seek_time(self, moment: datetime | int, *partitions: TopicPartition | int) -> None:
        """Continue at the first record from `moment` on, or else at the end. An int is milliseconds."""
        self._loop.call(self._twin.seek_time, moment, *partitions)

    def end_offsets(self, *partitions: TopicPartition | int) -> dict[TopicPartition, int]:
        """Ask for the offset after the last readable record of each partition."""
        return self._loop.call(self._twin.end_offsets, *partitions)

    @property
    def group(self) -> str | None:
        """The name of the reader's group, or None."""
        return self._twin.group

    def commit(self, offsets: Mapping[TopicPartition, int] | None = None) -> None:
        """Commit all records that were handed out, or `offsets`; raises CommitFailedError."""
        self._loop.call(self._twin._commit, current_thread(), offsets, self._block.call_site())

    def committed(self, *partitions: TopicPartition | int) -> dict[TopicPartition, int]:
        """Ask for the group's committed offsets. Partitions without an offset are omitted."""
        return self._loop.call(self._twin.committed, *partitions)

    def rewind(self) -> None:
        """Go back to the committed offsets. Without an offset, go back to the first record that was read."""
        self._loop.call(self._twin.rewind)


class _Batches[K, V]:
    """The iterator of `SyncReader.batches`."""

    def __init__(
        self,
        next_batch: Callable[[], ConsumerRecords[K, V]],
        endings: LoopEndings,
        trace: LoopTracer | None,
    ) -> None:
        self._trace = trace
        self._next_batch = next_batch
        self._endings = endings

    def __iter__(self) -> Iterator[ConsumerRecords[K, V]]:
        return watched(self, self._next_batch, current_thread(), self._endings, self._trace)

    def __next__(self) -> ConsumerRecords[K, V]:
        self._endings.note_request()
        return self._next_batch()


Reader = SyncReader
