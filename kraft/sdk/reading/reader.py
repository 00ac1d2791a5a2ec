"""The reader of `Topic.read` and `Client.read`."""

import asyncio
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from datetime import datetime
from functools import partial
from time import monotonic
from typing import Any, Literal, Self

from kraft.client.consuming.offset_lookup import EARLIEST, LATEST, TopicPartition
from kraft.client.consuming.watched_topics import TopicSelection
from kraft.sdk.closing import drain
from kraft.sdk.errors import UnreachableError, UsageError, explained
from kraft.sdk.flows.batch_handling import BatchHandling
from kraft.sdk.flows.durations import Duration
from kraft.sdk.flows.failure_policy import FailurePolicy
from kraft.sdk.flows.handling import KeyedHandling, checked_timeout
from kraft.sdk.flows.relay import relay_beside
from kraft.sdk.outgoing import epoch_ms
from kraft.sdk.reading.background import BackgroundHandler
from kraft.sdk.reading.ends import FeedUntilEnd
from kraft.sdk.reading.feed import RecordFeed
from kraft.sdk.reading.holders import BlockStart, CallSite, RecordHolder, current_holder
from kraft.sdk.reading.loops import LoopEndings, LoopTracer, watched
from kraft.sdk.reading.member import ReadingMember
from kraft.sdk.reading.options import FAILURE_OPTIONS, ReadOptions, reader_options
from kraft.sdk.reading.records import ConsumerRecord, ConsumerRecords
from kraft.sdk.runtime import ClientRuntime
from kraft.sdk.settings.from_text import switch_from_text
from kraft.sdk.typed_topic import TypedTopic

_CHECK_INTERVAL = 0.02
"""Seconds between checks for an assignment, or for the end of a record."""


class TopicReader[K, V]:
    """The records of some topics: `async with topic.read() as records`, then `async for record in records`.

    A record counts as handled when the task that took the record asks for more, calls `commit`, or leaves its
    `for` loop over the reader with `break` and then the block without an exception. Any other record is read
    again. With `until_end`, handled records are committed only by `commit`, when the block ends without an
    exception, or when the body of a plain `for` loop raises.

    Methods take partitions as `TopicPartition` or as numbers, and apply to all assigned partitions if none is
    given.
    """

    def __init__(
        self,
        runtime: ClientRuntime,
        topics: TopicSelection,
        topic_named: Callable[[str], TypedTopic[K, V]],
        options: ReadOptions,
    ) -> None:
        self.runtime = runtime
        options = reader_options(options)
        self.options = options
        self._feed = RecordFeed(runtime, topics, topic_named, options)
        handout = self._feed.handout
        self._handout = handout
        self._job = handout.job
        self._endings = LoopEndings(
            handout.in_hand.get, handout.fail, self._job, handout.confirm, self._feed.adopt_outputs
        )
        self._fetcher = self._feed.consumer.fetcher
        self.settings = self._feed.settings
        self._policy = FailurePolicy(options, topics, self.group)
        self._needs_handler = not FAILURE_OPTIONS.isdisjoint(options)
        self._until_end = FeedUntilEnd(runtime, self._feed) if options.get("until_end") else None
        self._job.is_job = self._until_end is not None and self._feed.member is not None
        self._handling: KeyedHandling[K, V] | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._closing: asyncio.Task[None] | None = None
        self._has_block = True
        self._block = BlockStart()
        runtime.consumers.add(self)

    async def __aenter__(self) -> Self:
        await self._feed.open()
        self._block = BlockStart()
        self._loop = asyncio.get_running_loop()
        relay_beside(self.runtime, self._feed, self.options)
        if self._until_end is not None:
            try:
                await self._until_end.ends.find()
            except BaseException:
                await self._feed.close(failing=True)
                raise
        return self

    async def open(self) -> Self:
        """Open the reader without a block, as in a notebook: `records = await topic.read().open()`.

        End with `close`, or with the client. Neither finishes the records that you took last: `commit` does.
        """
        await self.__aenter__()
        self._has_block = False
        self._job.has_block = False
        return self

    def __aexit__(
        self, kind: object, error: BaseException | None, traceback: object
    ) -> Coroutine[Any, Any, None]:
        return self._leave(current_holder(), failing=self._block.error(error) is not None)

    async def _leave(self, caller: RecordHolder, *, failing: bool) -> None:
        if not failing and not self._block.is_cancelled(caller):
            if self._endings.has_broken_off(caller):
                del self._handout.in_hand[caller]
            elif self._feed.member is not None:
                self._feed.member.warn_of_unfinished(caller)
            if self._job.has_block and not self._handout.in_hand:
                self._handout.confirm()
        try:
            await (self._handling or self._feed).close(failing=failing)
        finally:
            if self._closing is not None and self._closing.cancel():
                await asyncio.wait([self._closing])
        error = None if self._closing is None or self._closing.cancelled() else self._closing.exception()
        if error is not None and not failing:
            raise error

    def close(self) -> Coroutine[Any, Any, None]:
        """End the iteration, let the current record finish, commit, and leave the group.

        Any task may call this. The call waits up to `drain_timeout_ms` for another task's record, and never
        for the caller's own record. The reader then closes as soon as that record is finished, or with its
        block. `close_timeout_ms` bounds the last commit. A reader that is not open yet will read nothing.
        """
        return self._close(current_holder())

    async def _close(self, caller: RecordHolder) -> None:
        feed = self._feed
        if self._handling is not None:
            await self._handling.stop()
        elif feed.is_closing:  # a callback must not wait for itself
            return
        elif feed.member is None or not self._is_in_use or self._is_last_call(caller):
            await feed.close(failing=False)
        else:
            feed.stop()
            if feed.is_stopped:
                self._closing = self._closing or asyncio.create_task(self._close_after_use())
                if caller not in self._handout.in_hand and not self._awaits_block:
                    await asyncio.wait([self._closing], timeout=feed.drain_timeout)
                if self._closing.done() and not self._closing.cancelled():
                    self._closing.result()

    async def _wind_down(self) -> None:
        if self._handling is not None:
            await self._handling.stop()
        else:
            await drain(lambda: self._handout.is_in_use, self._feed.drain_timeout)

    @property
    def _awaits_block(self) -> bool:
        """Whether only the end of a job's block can tell what the reader may commit."""
        return self._job.has_block and self._handout.has_unconfirmed

    @property
    def _is_in_use(self) -> bool:
        return self._handout.is_in_use or self._awaits_block

    def _is_last_call(self, caller: RecordHolder) -> bool:
        """Whether the caller holds records that no end of a block will finish."""
        return not self._has_block and caller in self._handout.in_hand

    async def _close_after_use(self) -> None:
        clock = asyncio.get_running_loop().time
        deadline = clock() + self.settings.get("max_poll_interval_ms", 300_000) / 1000
        # The end of a thread cannot be awaited.
        while self._feed.is_stopped and self._is_in_use and clock() < deadline:  # noqa: ASYNC110
            await asyncio.sleep(_CHECK_INTERVAL)
        await self._feed.close(failing=False)

    # -- records ----------------------------------------------------------------------------------

    def __aiter__(self) -> AsyncIterator[ConsumerRecord[K, V]]:
        step = self._in_own_block(self._step).__anext__ if self._opens_itself else self._step
        return watched(self, step, current_holder(), self._endings, self._feed.trace_loop)

    @property
    def _opens_itself(self) -> bool:
        return self._until_end is not None and self._loop is None

    async def _in_own_block[T](self, step: Callable[[], Awaitable[T]]) -> AsyncIterator[T]:
        """Close the reader when the loop is left: the event loop finalizes an abandoned generator."""
        self._job.has_block = False
        async with self:
            with suppress(StopAsyncIteration):
                while True:
                    yield await step()

    def __anext__(self) -> Coroutine[Any, Any, ConsumerRecord[K, V]]:
        self._endings.note_request()
        return self._step()

    def _step(self) -> Coroutine[Any, Any, ConsumerRecord[K, V]]:
        task: Any = asyncio.current_task(self._loop)  # `current_holder` would cost a system call
        return self._next(task if task in self._handout.in_hand else current_holder())

    async def _next(self, caller: RecordHolder) -> ConsumerRecord[K, V]:
        handout = self._handout
        if caller not in handout.in_hand:
            self._finish(caller)
        if not handout.ready or monotonic() > self._feed.turn_ends:
            if not await self._wait(caller, math.inf, self.settings["max_poll_records"]):
                raise StopAsyncIteration
            handout.unpack()
        record = handout.ready.popleft()
        handout.in_hand[caller] = (record,)
        return record

    def _take_ready(self, caller: RecordHolder) -> ConsumerRecord[K, V] | None:
        """The shortcut of `kraft.sync`: the next record, if that needs no pass of the event loop."""
        ready = self._handout.ready
        in_hand = self._handout.in_hand
        if monotonic() > self._feed.turn_ends or not ready or caller not in in_hand:
            return None
        in_hand[caller] = (ready[0],)  # first, so that a KeyboardInterrupt cannot skip the record
        return ready.popleft()

    def batches(self, max_records: int | None = None) -> AsyncIterator[ConsumerRecords[K, V]]:
        """Iterate over batches of up to `max_records` records, each from one partition.

        The default is `max_poll_records`. A batch counts as handled as a whole.
        """
        step: Any = partial(self._batch_step, self._limit(max_records, least=1))
        if self._opens_itself:
            step = self._in_own_block(step).__anext__
        return _Batches(step, self._endings, self._feed.trace_loop)

    def _batch_step(self, most: int) -> Coroutine[Any, Any, ConsumerRecords[K, V]]:
        return self._next_batch(current_holder(), most)

    async def _next_batch(self, caller: RecordHolder, most: int) -> ConsumerRecords[K, V]:
        if self._handout.ready:
            self._handout.put_back(set(self.assignment))
        if self._handout.waiting and monotonic() < self._feed.turn_ends and self._handling is None:
            self._finish(caller)  # which may rewind, and so empty `waiting`
            if self._handout.waiting:
                return self._handout.take_batch(caller, most)
        if not await self._wait(caller, math.inf, most):
            raise StopAsyncIteration
        return self._handout.take_batch(caller, most)

    def poll(
        self, max_wait: float = 1.0, max_records: int | None = None
    ) -> Coroutine[Any, Any, list[ConsumerRecord[K, V]]]:
        """Return up to `max_records` records, or an empty list after `max_wait` seconds without any.

        With `max_records=0`, the reader only takes part in its group.
        """
        self._endings.note_request()
        return self._poll(current_holder(), max_wait, max_records)

    async def _poll(
        self, caller: RecordHolder, max_wait: float, max_records: int | None
    ) -> list[ConsumerRecord[K, V]]:
        self._feed.check()
        handout = self._handout
        most = self._limit(max_records, least=0)
        began = monotonic()
        if not await self._wait(caller, max_wait, most):
            return []
        handout.unpack()
        records = [handout.ready.popleft() for _ in range(min(most, len(handout.ready)))]
        handout.in_hand[caller] = tuple(records)
        if self._feed.observer is not None:
            self._feed.observer.polled(records, monotonic() - began)
        return records

    async def handle(
        self,
        handler: Callable[[ConsumerRecord[K, V]], object],
        *,
        concurrency: int = 1,
        timeout: Duration = 300,
        until_end: bool = False,
    ) -> None:
        """Call a plain or async function for each record, up to `concurrency` at once, each key in order.

        An attempt fails by an exception or after `timeout`. The reader's `retries` and `dead_letter` then
        apply; without a dead letter topic, the last failure raises HandlerError. Only finished records are
        committed. Runs until `close`, or with `until_end` through the records that exist at the call. The
        reader is closed afterwards.
        """
        limit = checked_timeout(handler, concurrency, timeout)
        self._give_up_iterating()
        self._handling = KeyedHandling(self.runtime, self._feed, self._policy, handler, concurrency, limit)
        await self._run(self._handling, until_end=until_end)

    async def handle_batches(
        self,
        handler: Callable[[list[ConsumerRecord[K, V]]], object],
        *,
        max_records: int | None = None,
        concurrency: int = 1,
        timeout: Duration = 300,
        until_end: bool = False,
    ) -> None:
        """Like `handle`, with a list of up to `max_records` consecutive records of one partition.

        The default is `max_poll_records`. A failed batch is retried as a whole. With `dead_letter`, the batch
        is then halved again and again, and only the records that fail alone are set aside.
        """
        limit = checked_timeout(handler, concurrency, timeout)
        most = self._limit(max_records, least=1)
        self._give_up_iterating()
        self._handling = BatchHandling(
            runtime=self.runtime,
            feed=self._feed,
            policy=self._policy,
            handler=handler,
            concurrency=concurrency,
            timeout=limit,
            max_records=most,
        )
        await self._run(self._handling, until_end=until_end)

    async def _run(self, handling: KeyedHandling[K, V], *, until_end: bool) -> None:
        await handling.run(until_end=switch_from_text("until_end", until_end) or self._until_end is not None)
        await self.runtime.hold_if_exiting()

    def traced(
        self, records: ConsumerRecord[K, V] | Sequence[ConsumerRecord[K, V]]
    ) -> AbstractContextManager[None]:
        """Run a `with` block in the span of a record or a batch. Does nothing without `telemetry`.

        Handlers and `for` loops have that span already. Use this after `poll`, or in another task.
        """
        return nullcontext() if self._feed.observer is None else self._feed.observer.processing(records)

    def _give_up_iterating(self) -> None:
        self._feed.check()
        if self._handling is not None:
            raise UsageError("The reader already has a handler. Raise concurrency=, or open another reader.")
        self._finish(current_holder())
        while self._handout.in_hand:
            self._handout.read_again(
                self._handout.in_hand.popitem()[1], "a handler has taken over the reader"
            )

    def handle_in_background(
        self,
        handler: Callable[[ConsumerRecord[K, V]], object],
        *,
        concurrency: int = 1,
        timeout: Duration = 300,
        on_failure: Callable[[Exception], object] | None = None,
    ) -> BackgroundHandler:
        """Start `handle` beside your code: `async with topic.read(group="mail").handle_in_background(mail):`.

        Opens the reader if necessary. If `handle` raises, the error is logged at once, `on_failure` gets the
        error, `Client.health` is no longer ready, and the end of the block raises the error.
        """
        checked_timeout(handler, concurrency, timeout)
        run = partial(self.handle, handler, concurrency=concurrency, timeout=timeout)
        return self._in_background(run, on_failure)

    def handle_batches_in_background(
        self,
        handler: Callable[[list[ConsumerRecord[K, V]]], object],
        *,
        max_records: int | None = None,
        concurrency: int = 1,
        timeout: Duration = 300,
        on_failure: Callable[[Exception], object] | None = None,
    ) -> BackgroundHandler:
        """Start `handle_batches` beside your code, as `handle_in_background` starts `handle`."""
        checked_timeout(handler, concurrency, timeout)
        most = self._limit(max_records, least=1)
        run = partial(
            self.handle_batches, handler, max_records=most, concurrency=concurrency, timeout=timeout
        )
        return self._in_background(run, on_failure)

    def _in_background(
        self, run: Callable[[], Awaitable[None]], on_failure: Callable[[Exception], object] | None
    ) -> BackgroundHandler:
        self._feed.runs_unattended = self._until_end is None
        return BackgroundHandler(self.runtime, self._feed, self.__aenter__, run, self.close, on_failure)

    def _finish(self, caller: RecordHolder) -> None:
        self._handout.finish(caller, repeats=self._feed.member is not None)

    async def _wait(self, caller: RecordHolder, max_wait: float, most: int) -> bool:
        """Count the caller's records as handled, and wait for more. False means a timeout or the end."""
        if self._needs_handler or self._handling is not None:
            raise UsageError(
                "A reader with a handler, retries=, backoff= or dead_letter= cannot be iterated: "
                "the reader would not see the loop's exceptions. Pass a function to records.handle()."
            )
        handout = self._handout
        clock = asyncio.get_running_loop().time
        self._finish(caller)
        deadline = clock() + max_wait
        while await (self._until_end or self._feed).fill(deadline - clock(), most):
            if self.runtime.exit_hold is not None:
                await self.runtime.hold_if_exiting()
            if most and (handout.ready or handout.waiting):
                return True
            if clock() >= deadline:
                return False
        if not self._job.has_block and not self._job.is_mixed:
            handout.confirm()
        return False

    def _limit(self, max_records: int | None, *, least: int) -> int:
        if max_records is None:
            return self.settings["max_poll_records"]
        if not isinstance(max_records, int) or max_records < least:
            raise UsageError(f"max_records={max_records!r} is wrong. Pass an int of at least {least}.")
        return max_records

    # -- partitions -------------------------------------------------------------------------------

    @property
    def assignment(self) -> tuple[TopicPartition, ...]:
        """The partitions that this reader reads."""
        return self._fetcher.partitions

    @property
    def positions(self) -> dict[TopicPartition, int]:
        """The next offset of each assigned partition."""
        return self._handout.positions()

    @property
    def paused(self) -> tuple[TopicPartition, ...]:
        """The paused partitions."""
        return tuple(sorted(self._fetcher.paused))

    async def assigned(self) -> tuple[TopicPartition, ...]:
        """Wait until the reader has at least one partition, and return the assignment."""
        await self._take_part(lambda: self.assignment)
        return self.assignment

    async def _take_part(self, until: Callable[[], object]) -> None:
        """Follow the group until a condition holds. A handler or a waiting task may do the polling."""
        feed = self._feed
        if not until():
            await asyncio.sleep(0)  # a new task may be about to begin the polling
        feed.check()
        while not until():
            if feed.has_ended:
                raise UsageError("The reader was closed before it got partitions. Call read() again.")
            if feed.is_filling or feed.is_driven or not await feed.fill(_CHECK_INTERVAL, 0):
                await asyncio.sleep(_CHECK_INTERVAL)
            feed.check()

    async def _prepare(self, is_ready: Callable[[], object]) -> None:
        """`_take_part` for a call that needs partitions. A join may wait for the group's slowest member."""
        settings = self.settings
        limit = settings.get("max_poll_interval_ms", 300_000) + settings.get("default_api_timeout_ms", 60_000)
        try:
            async with asyncio.timeout(limit / 1000) as wait:
                await self._take_part(is_ready)
        except TimeoutError:
            if not wait.expired():  # a rebalance callback has raised the error
                raise
            raise UnreachableError(
                f"The reader got no partitions within {limit / 1000:g} s. Check the brokers. "
                "To wait without a limit, as a spare member must, call assigned() first."
            ) from None

    def _has_joined(self) -> bool:
        member = self._feed.member
        return member is None or member.consumer.has_joined or not member.consumer.topics.names

    def pause(self, *partitions: TopicPartition | int) -> None:
        """Hand out no records of these partitions until `resume`, or until the group takes them away.

        Raises UsageError before the first assignment, when there is nothing to pause.
        """
        if self._feed.is_new:
            self._feed.check()
        if not self._has_joined():
            raise UsageError(
                "The reader has no partitions yet. Call assigned() first, or pause in on_assigned."
            )
        chosen = set(self._choose(partitions))
        self._handout.put_back(chosen)
        self._fetcher.paused |= chosen

    def resume(self, *partitions: TopicPartition | int) -> None:
        """Continue paused partitions. Other partitions are ignored."""
        self._fetcher.resume(_matching(self.paused, partitions))

    async def seek(
        self, offset: int | Literal["earliest", "latest"], *partitions: TopicPartition | int
    ) -> None:
        """Continue at `offset`. Waits for the first assignment."""
        if offset not in ("earliest", "latest"):
            _check_offset(offset)
        await self._prepare(lambda: self.assignment)
        chosen = self._choose(partitions)
        if isinstance(offset, int):
            self._handout.seek(dict.fromkeys(chosen, offset))
        else:
            self._handout.seek(await self._offsets(chosen, EARLIEST if offset == "earliest" else LATEST))

    async def seek_time(self, moment: datetime | int, *partitions: TopicPartition | int) -> None:
        """Continue at the first record from `moment` on, or else at the end. An int is milliseconds."""
        timestamp = epoch_ms(moment)
        await self._prepare(lambda: self.assignment)
        chosen = self._choose(partitions)
        ends = await self._offsets(chosen, LATEST)  # first, so that a record written meanwhile is not skipped
        self._handout.seek(ends | await self._offsets(chosen, timestamp))

    async def end_offsets(self, *partitions: TopicPartition | int) -> dict[TopicPartition, int]:
        """Ask for the offset after the last readable record of each partition. Waits for the group's join."""
        await self._prepare(self._has_joined)
        return await self._offsets(self._choose(partitions), LATEST)

    def _choose(self, wanted: Sequence[TopicPartition | int]) -> list[TopicPartition]:
        chosen = _matching(self.assignment, wanted)
        for unassigned in set(wanted).difference(chosen, (partition.partition for partition in chosen)):
            raise UsageError(f"Partition {unassigned!r} is not assigned to this reader. Check `assignment`.")
        return chosen

    async def _offsets(
        self, partitions: Sequence[TopicPartition], timestamp: int
    ) -> dict[TopicPartition, int]:
        with explained():
            async with asyncio.timeout(self.runtime.cluster.options.request_timeout):
                found = await self._fetcher.lookup.by_time(partitions, timestamp)
        return {partition: position.offset for partition, position in found.items() if position.offset >= 0}

    # -- the group --------------------------------------------------------------------------------

    @property
    def group(self) -> str | None:
        """The name of the reader's group, or None."""
        return self.settings.get("group_id")

    def commit(self, offsets: Mapping[TopicPartition, int] | None = None) -> Coroutine[Any, Any, None]:
        """Commit all records that were handed out, or `offsets`: the next offset to read in each partition.

        Without `offsets`, the commit stops before a record that another task has not finished, or that an
        exception has interrupted. Only a commit in an `except` clause skips a failed record. Raises
        CommitFailedError if the partitions have gone to another member.
        """
        return self._commit(current_holder(), offsets, self._block.call_site())

    async def _commit(
        self, caller: RecordHolder, offsets: Mapping[TopicPartition, int] | None, site: CallSite
    ) -> None:
        member = self._member()
        if self._handling is not None:
            raise UsageError("handle() commits the finished records automatically. Leave out commit().")
        if offsets is not None:
            for offset in offsets.values():
                _check_offset(offset)
        elif (
            not self._feed.is_closing and site is not CallSite.INTERRUPTED
        ):  # `on_revoked` may follow a failure
            if site is CallSite.HANDLING:
                self._handout.skip_failed(caller)
            self._finish(caller)
            self._handout.confirm()
            member.warn_of_other_threads()
        await member.commit(offsets)
        if offsets is not None:
            self._handout.finish_before(offsets)

    async def committed(self, *partitions: TopicPartition | int) -> dict[TopicPartition, int]:
        """Ask for the group's committed offsets, after the join. Partitions without an offset are omitted."""
        await self._prepare(self._has_joined)
        with explained():
            found = await self._member().consumer.committed(self._choose(partitions))
        return {partition: position.offset for partition, position in found.items()}

    async def rewind(self) -> None:
        """Go back to the committed offsets. Without an offset, go back to the first record that was read."""
        self._handout.seek(self._handout.first_offsets | await self.committed())
        self._member().outputs.failure = None  # its input is read again

    def _member(self) -> ReadingMember[K, V]:
        self._feed.check()
        if self._feed.member is None:
            raise UsageError("This reader has no group to store offsets in. Pass group= to read().")
        return self._feed.member


class _Batches[K, V](AsyncIterator[ConsumerRecords[K, V]]):
    """Unlike a generator, this iterator survives a cancelled wait and needs no finalizer."""

    def __init__(
        self,
        next_batch: Callable[[], Coroutine[Any, Any, ConsumerRecords[K, V]]],
        endings: LoopEndings,
        trace: LoopTracer | None,
    ) -> None:
        self._trace = trace
        self._next_batch = next_batch
        self._endings = endings

    def __aiter__(self) -> AsyncIterator[ConsumerRecords[K, V]]:
        return watched(self, self._next_batch, current_holder(), self._endings, self._trace)

    def __anext__(self) -> Coroutine[Any, Any, ConsumerRecords[K, V]]:
        self._endings.note_request()
        return self._next_batch()


def _matching(
    known: Sequence[TopicPartition], wanted: Sequence[TopicPartition | int]
) -> list[TopicPartition]:
    names = set(wanted)
    return [
        partition for partition in known if not names or partition in names or partition.partition in names
    ]


def _check_offset(offset: object) -> None:
    if not isinstance(offset, int) or not 0 <= offset < 1 << 63:
        raise UsageError(f"{offset!r} is not an offset. Pass an int of at least 0.")


Reader = TopicReader
