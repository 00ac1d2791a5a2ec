"""`Topic.process`: a loop over records whose output is stored exactly once."""

import logging
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from functools import partial
from typing import Any, Self

from kafkawire.errors import KafkaError
from kraft.sdk.closing import drain
from kraft.sdk.errors import BufferFullError, UsageError
from kraft.sdk.flows.durations import Duration
from kraft.sdk.flows.failure_policy import FailurePolicy
from kraft.sdk.flows.flow import RecordFlow
from kraft.sdk.flows.handling import Attempt, KeyedHandling, checked_timeout
from kraft.sdk.flows.relay import relay_beside
from kraft.sdk.flows.transactions import AsyncTransaction
from kraft.sdk.flows.writer import encoded_size
from kraft.sdk.outgoing import EncodedRecord
from kraft.sdk.reading.background import BackgroundHandler
from kraft.sdk.reading.feed import RecordFeed
from kraft.sdk.reading.holders import (
    BlockStart,
    CallSite,
    FailedLoop,
    RecordHolder,
    current_holder,
    failure_of,
    is_running,
)
from kraft.sdk.reading.loops import LoopEndings, watched
from kraft.sdk.reading.options import FAILURE_OPTIONS, ReadOptions, reader_options
from kraft.sdk.reading.records import Record
from kraft.sdk.runtime import ClientRuntime
from kraft.sdk.settings.from_text import switch_from_text
from kraft.sdk.settings.options import producer_options
from kraft.sdk.typed_topic import TypedTopic

_log = logging.getLogger(__name__)

_COMMIT_CHECK = 0.05
"""Seconds after which handlers that wait for a slow commit check again."""


class AsyncRecordTransaction[K, V](AsyncTransaction):
    """One input `record` of `Topic.process`. The record's offset and its output are committed together."""

    def __init__(
        self,
        runtime: ClientRuntime,
        flow: RecordFlow[K, V],
        record: Record[K, V],
        room: int,
        block: BlockStart,
    ) -> None:
        super().__init__(runtime)
        self.record = record
        self._flow = flow
        self._room = room
        self._block = block
        self._output: list[EncodedRecord] = []

    def commit(self) -> Coroutine[Any, Any, None]:
        """Finish this record, and wait until its output is committed; raises CommitFailedError.

        The loop commits by itself. Call this before `break`, or to act only after the commit. While an
        exception passes a `finally` clause, only the earlier records are committed.
        """
        return self._commit(self._block.call_site())

    async def _commit(self, site: CallSite) -> None:
        if self._has_ended:
            raise UsageError("The transaction has ended. Call commit() once, in the body of the loop.")
        if site is not CallSite.INTERRUPTED:
            self._finish()
        await self._flow.commit()

    async def _add(self, record: EncodedRecord) -> None:
        size = encoded_size(record)
        if size > self._room:
            raise BufferFullError(f"The output of {self.record!r} is too large. Raise buffer_memory.")
        self._room -= size
        self._output.append(record)

    def _finish(self) -> None:
        if not self._has_ended:
            output = self._end()
            self._flow.check()
            self._flow.finish(self.record.topic_partition, self.record.offset + 1, output)

    def _end(self) -> Sequence[EncodedRecord]:
        self._has_ended = True
        output = self._output
        self._output = []
        return output


class _HandledTransaction[K, V](AsyncRecordTransaction[K, V]):
    """The transaction of one attempt of `Processor.handle`."""

    refusal: UsageError | None = None

    async def _commit(self, site: CallSite) -> None:  # noqa: ARG002 - no place may commit
        self.refusal = UsageError("handle() commits when the handler returns. Leave out tx.commit().")
        raise self.refusal


class _TransactionHandling[K, V](KeyedHandling[K, V]):
    """Keeps the output of each successful attempt until the committed offset passes the attempt's record."""

    _HAS_OUTPUT = True
    _OPENER = "process()"

    is_stop_requested: Callable[[], bool]

    def _argument(self, attempt: Attempt[K, V]) -> object:
        return _HandledTransaction(self._runtime, self, attempt.records[0], self._capacity, BlockStart())

    def _output(self, attempt: Attempt[K, V]) -> Sequence[EncodedRecord]:
        transaction: _HandledTransaction[K, V] | None = attempt.argument
        return () if transaction is None else transaction._end()

    def _settle_failure(self, attempt: Attempt[K, V], error: BaseException) -> None:
        if attempt.argument is not None and error is attempt.argument.refusal:
            raise error  # every record would fail alike, and become a dead letter
        super()._settle_failure(attempt, error)

    def _advance(self) -> None:
        if not self._is_stopping and self.is_stop_requested():
            self.begin_stopping()
        assert self._committer is not None
        if self._committer.is_behind and self._is_open and not self._is_stopping:  # output would pile up
            self._wake_by(self._loop.time() + _COMMIT_CHECK)
        else:
            super()._advance()


class AsyncProcessor[K, V]:
    """The loop of `Topic.process`: `async for tx in processor`, optionally inside `async with processor`.

    A record is finished when the loop asks for the next record, at `tx.commit()`, or when the loop's own task
    leaves a `for` loop directly over the processor with `break`, and then the `with` block without an
    exception. The output of any other record is dropped, and the group gets the record again. For retries and
    dead letters, pass a function to `handle` instead of looping.
    """

    def __init__(self, topic: TypedTopic[K, V], options: ReadOptions, *, until_end: bool) -> None:
        options = reader_options(options)
        self._runtime = topic.runtime
        self._feed = RecordFeed(topic.runtime, [topic.name], lambda _: topic, options)
        if self._feed.member is None:
            raise UsageError("process() stores its progress in a group. Pass group=.")
        self._policy = FailurePolicy(options, [topic.name], self._feed.settings["group_id"])
        self._needs_handler = not FAILURE_OPTIONS.isdisjoint(options)
        self._options = options
        self._until_end = switch_from_text("until_end", until_end)
        self._room = producer_options(topic.runtime.settings).buffer_size
        self._flow: RecordFlow[K, V] | None = None
        self._current: RecordTransaction[K, V] | None = None
        self._holder: RecordHolder | None = None
        self._is_stopped = False
        self._is_bare = False
        self._endings = LoopEndings(self._hand_of, self._fail)
        self._runtime.consumers.add(self)
        self._block = BlockStart()

    async def __aenter__(self) -> Self:
        await self._open_feed()
        self._block = BlockStart()
        self._flow = RecordFlow(self._runtime, self._feed, transactional=True, copies=False)
        try:
            if self._until_end:
                await self._flow.stop_at_end()
        except BaseException:
            await self._flow.close(failing=True)
            raise
        return self

    async def _open_feed(self) -> None:
        await self._feed.open()
        relay_beside(self._runtime, self._feed, self._options)

    def __aexit__(
        self, kind: object, error: BaseException | None, traceback: object
    ) -> Coroutine[Any, Any, None]:
        return self._leave(current_holder(), self._block.error(error))

    async def _leave(self, caller: RecordHolder, error: BaseException | None) -> None:
        assert self._flow is not None
        try:
            self._leave_record(caller, error)
        except KafkaError:
            await self._flow.close(failing=True)
            raise
        await self._flow.close(failing=error is not None)

    def _leave_record(self, caller: RecordHolder, error: BaseException | None) -> None:
        if (current := self._current) is None or current._has_ended:
            return
        is_orderly = error is None and caller is self._holder and not self._block.is_cancelled(caller)
        if is_orderly and self._endings.has_broken_off(caller):
            current._finish()
            return
        has_output = bool(current._end())
        if is_orderly or (has_output and (error is None or isinstance(error, GeneratorExit))):
            advice = "to finish the last record, call tx.commit() first"
            if isinstance(self._holder, FailedLoop) and not self._holder.was_cancelled:
                advice = "to keep the output after an exception, call tx.commit() in the except clause"
            elif error is None and not is_orderly:
                advice = "to finish the record at a shutdown, call stop() and wait for the loop"
            _log.warning("the loop was left at %r, which the group gets again; %s", current.record, advice)

    async def handle(
        self,
        handler: Callable[[RecordTransaction[K, V]], object],
        *,
        concurrency: int = 1,
        timeout: Duration = 300,
    ) -> None:
        """Call a function with each record's transaction, up to `concurrency` at once, each key in order.

        An attempt fails by an exception or after `timeout`, and its output is dropped. The processor's
        `retries` and `dead_letter` then apply, as in `Reader.handle`. Either the output of one attempt or one
        dead letter is committed with the record's offset. Runs until `stop`, or to the end with `until_end`.
        The processor is closed afterwards.
        """
        limit = checked_timeout(handler, concurrency, timeout)
        self._check_unused()
        if self._feed.is_new:
            await self._open_feed()
        self._feed.check()
        if self._flow is not None:
            self._flow.hand_over()
        handling = _TransactionHandling(self._runtime, self._feed, self._policy, handler, concurrency, limit)
        handling.is_stop_requested = lambda: self._is_stopped
        self._flow = handling
        self._needs_handler = True
        await handling.run(until_end=self._until_end)
        await self._runtime.hold_if_exiting()

    def handle_in_background(
        self,
        handler: Callable[[RecordTransaction[K, V]], object],
        *,
        concurrency: int = 1,
        timeout: Duration = 300,
        on_failure: Callable[[Exception], object] | None = None,
    ) -> BackgroundHandler:
        """Start `handle` beside your code. A death is reported as by `Reader.handle_in_background`."""
        checked_timeout(handler, concurrency, timeout)
        run = partial(self.handle, handler, concurrency=concurrency, timeout=timeout)
        return self._in_background(run, on_failure)

    def _in_background(
        self, run: Callable[[], Awaitable[None]], on_failure: Callable[[Exception], object] | None
    ) -> BackgroundHandler:
        self._check_unused()
        self._feed.runs_unattended = not self._until_end
        return BackgroundHandler(
            self._runtime, self._feed, self._open_feed, run, self._end_handling, on_failure
        )

    async def _end_handling(self) -> None:
        if isinstance(self._flow, _TransactionHandling):
            await self._flow.stop()

    async def _wind_down(self) -> None:
        await self._end_handling()
        await drain(
            lambda: self._current is not None and not self._current._has_ended, self._feed.drain_timeout
        )

    def _check_unused(self) -> None:
        if self._current is not None or self._is_bare or isinstance(self._flow, _TransactionHandling):
            raise UsageError("The processor already has a loop or a handler. Call process() again.")

    def _check_looping(self) -> None:
        if self._needs_handler:
            raise UsageError(
                "A processor with a handler, retries=, backoff= or dead_letter= cannot be iterated: it would "
                "not see the loop's exceptions. Pass a function of tx to process(...).handle()."
            )

    def _pass_record(self, caller: RecordHolder) -> None:
        """Finish the current record before the next, or take the record back from a failed holder."""
        current = self._current
        holder = self._holder
        if current is None or holder is None or current._has_ended:
            return
        if holder is not caller and is_running(holder):
            raise UsageError(
                f"Another task or thread has not finished {current.record!r}. Give each its own processor."
            )
        if holder is not caller and (failure := failure_of(holder)):
            current._end()
            self._feed.handout.read_again([current.record], failure)
        else:
            current._finish()

    def __aiter__(self) -> AsyncIterator[RecordTransaction[K, V]]:
        if self._is_bare:  # a second loop would count the first loop's failed record as finished
            raise UsageError("The processor has run its loop. Call process() again for another loop.")
        self._check_looping()
        trace = self._feed.trace_loop
        if self._flow is not None:
            return watched(self, self.__anext__, current_holder(), self._endings, trace)
        bare = self._without_block()
        return watched(bare, bare.__anext__, current_holder(), None, trace)

    def _hand_of(self, holder: RecordHolder) -> object:
        return self._current if holder is self._holder else None

    def _fail(self, loop: FailedLoop) -> None:
        if self._holder is loop.owner:
            self._holder = loop

    async def _without_block(self) -> AsyncIterator[RecordTransaction[K, V]]:
        """Close the processor when the loop is left: the event loop finalizes an abandoned generator."""
        async with self:
            self._is_bare = True
            while (transaction := await anext(self, None)) is not None:
                yield transaction

    def __anext__(self) -> Coroutine[Any, Any, RecordTransaction[K, V]]:
        self._feed.adopt_outputs()
        return self._next(current_holder())

    async def _next(self, caller: RecordHolder) -> RecordTransaction[K, V]:
        if (flow := self._flow) is None:
            raise UsageError("The processor is not open. Use the processor in a `for` loop or `with` block.")
        if self._needs_handler:
            self._check_looping()
        self._pass_record(caller)
        runtime = self._runtime
        has_turn = time.monotonic() < self._feed.turn_ends and runtime.exit_hold is None
        record = flow.take() if has_turn else None
        while record is None and not self._is_stopped and await flow.fill():
            await runtime.hold_if_exiting()
            record = flow.take()
        if record is None or self._is_stopped:
            raise StopAsyncIteration
        self._current = RecordTransaction(self._runtime, flow, record, self._room, self._block)
        self._holder = caller
        return self._current

    def stop(self) -> None:
        """End the loop or `handle` after the started records. Any task or signal handler may call this."""
        self._is_stopped = True
        self._runtime.call_soon(self._feed.limit_waits)


RecordTransaction = AsyncRecordTransaction
Processor = AsyncProcessor
