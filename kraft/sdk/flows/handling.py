"""`Reader.handle`: calls a function for each record, concurrently, in the order of each key.

Each attempt is a task. `key_queues` decides which record runs. A dead letter is committed in the same
transaction as the offset that passes its record, so a crash neither loses nor duplicates the dead letter.
"""

import asyncio
import inspect
import logging
import math
from collections.abc import Callable, Sequence
from contextlib import suppress
from contextvars import ContextVar
from itertools import chain
from typing import TYPE_CHECKING, Any, ClassVar

import msgspec

from kafkawire.errors import KafkaError
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.client.group_consumer import Partitions
from kraft.client.producing.batches import headers_size, record_size
from kraft.sdk.django_connections import with_usable_connections
from kraft.sdk.errors import CLOSED, ClientClosedError, HandlerError, HandlerTimeoutError, UsageError
from kraft.sdk.flows.dead_letters import dead_letter
from kraft.sdk.flows.durations import Duration, seconds
from kraft.sdk.flows.failure_policy import FailurePolicy
from kraft.sdk.flows.flow import RecordFlow
from kraft.sdk.flows.handled_records import HandledRecord, decoded_copy
from kraft.sdk.flows.key_queues import KeyedJob, KeyQueues
from kraft.sdk.flows.side_topics import REASON_BYTES, SideTopics
from kraft.sdk.flows.writer import encoded_size
from kraft.sdk.health import Vitals
from kraft.sdk.outages import OutageWait
from kraft.sdk.outgoing import EncodedRecord
from kraft.sdk.reading.feed import RecordFeed
from kraft.sdk.reading.records import ConsumerRecord
from kraft.sdk.runtime import ClientRuntime
from kraft.sdk.settings.options import producer_options
from kraft.sdk.slow_calls import SlowCalls

if TYPE_CHECKING:
    from kraft.sdk.telemetry.reading import ProcessSpan

_log = logging.getLogger(__name__)

_JOB_BYTES = 1024
"""Bytes of overhead for each queued record."""

_POLL_BYTES = 1024 * 1024
"""Bytes that one poll should add to the queues. A compressed batch may hold far more."""

_current: ContextVar[object] = ContextVar("handling", default=None)
"""The handling to which the running code belongs. Handlers and rebalance callbacks inherit the value."""

GENERATOR_HANDLER = "The handler is a generator, so its body has not run. Remove the `yield`."


def check_handler(handler: object) -> None:
    """Raise UsageError for a handler that would fail with every record."""
    if not callable(handler):
        raise UsageError(f"{handler!r} cannot be called. Pass a function that takes a record.")
    if inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
        raise UsageError(GENERATOR_HANDLER)


def checked_timeout(handler: object, concurrency: int, timeout: Duration) -> float:
    """Check the arguments of `handle`, and return the timeout in seconds; raises UsageError."""
    check_handler(handler)
    if not isinstance(concurrency, int) or concurrency < 1:
        raise UsageError(f"concurrency={concurrency!r} is wrong. Pass an int of at least 1.")
    return seconds("timeout", timeout)


class Attempt[K, V](msgspec.Struct):
    """One call of the handler, for the job's record or for the batch that this record leads."""

    job: KeyedJob[ConsumerRecord[K, V]]
    subject: ConsumerRecord[K, V] | list[ConsumerRecord[K, V]]
    deadline: float
    slow_at: float
    """The time at which the call is reported as slow; infinite afterwards."""
    records: Sequence[HandledRecord[K, V]] = ()
    """The handler's copies of the subject."""
    argument: Any = None
    """The handler's argument. None if a key or value does not fit its type."""
    span: ProcessSpan | None = None
    is_stuck: bool = False
    """Whether the handler has outlasted a cancellation by `cleanup_timeout_ms`."""
    timeout: HandlerTimeoutError | None = None

    def __repr__(self) -> str:
        if isinstance(self.subject, list) and len(self.subject) > 1:
            return f"the batch of {len(self.subject)} records from {self.job.record!r}"
        return repr(self.job.record)


class KeyedHandling[K, V](RecordFlow[K, V]):
    """Runs up to `concurrency` calls of `handler`, each for up to `timeout` seconds."""

    _HAS_OUTPUT: ClassVar[bool] = False
    _OPENER: ClassVar[str] = "read()"

    def __init__(
        self,
        runtime: ClientRuntime,
        feed: RecordFeed[K, V],
        policy: FailurePolicy,
        handler: Callable[[Any], object],
        concurrency: int,
        timeout: float,
    ) -> None:
        copies = policy.dead_letter is not None
        super().__init__(runtime, feed, transactional=copies or self._HAS_OUTPUT, copies=copies)
        self._policy = policy
        self._handler = handler
        self._concurrency = concurrency
        self._timeout = timeout
        name = f"the handler of {', '.join(feed.topic_names) or 'a pattern'}"
        self._slow = SlowCalls(runtime.part(Vitals).warnings, name, timeout)
        self._loop = asyncio.get_running_loop()
        self._owner = asyncio.current_task()
        self._cancellations = self._owner.cancelling() if self._owner else 0
        self._capacity = producer_options(runtime.settings).buffer_size
        self._queues = KeyQueues[ConsumerRecord[K, V], Sequence[EncodedRecord]](self._capacity)
        self._running: dict[asyncio.Task[None], Attempt[K, V]] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._wake_at = math.inf
        self._changed = asyncio.Event()
        self._failure: BaseException | None = None
        self._stopped = asyncio.Event()
        self._last_size = _JOB_BYTES

    async def run(self, *, until_end: bool) -> None:
        """Handle records until the end, `stop` or a failure; then commit and close the feed."""
        outer = _current.get()
        _current.set(self)
        self._feed.is_driven = True
        try:
            await self._read(until_end=until_end)
            await self._stop_work(self._queues.partitions, orderly=True)
            if self._failure is not None:
                raise self._failure  # noqa: TRY301 - every failure closes the flow in the same way
        except BaseException:
            await self.close(failing=True)
            raise
        else:
            await self.close(failing=False)
        finally:
            self._stopped.set()
            _current.set(outer)

    async def stop(self) -> None:
        """Let the started records finish. Waits for the end of `run`, unless `run` waits for the caller."""
        self.begin_stopping()
        if _current.get() is not self:
            await self._stopped.wait()

    def begin_stopping(self) -> None:
        """Start no record after the newest started record of each partition."""
        self._is_stopping = True
        self._feed.limit_waits()
        self._queues.wind_down(self._queues.partitions)
        self._changed.set()

    async def _read(self, *, until_end: bool) -> None:
        if until_end:
            await self.stop_at_end()
        missing = self._policy.dead_letter
        wait = self._feed.wait_for(f"its dead letter topic {missing}")
        while await self.fill(self._queues) and self._failure is None:
            if missing is not None and (partitions := self._feed.consumer.fetcher.partitions):
                if await self._create_dead_letter_topic(missing, partitions[0].topic, wait):
                    missing = None
                continue
            while (record := self.take()) is not None:
                await self._queue(record)
            self._advance()

    async def _create_dead_letter_topic(self, name: str, served: str, wait: OutageWait) -> bool:
        """Try once, so that the caller sees rebalances, a deleted topic and `stop` between the attempts."""
        config = {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}
        try:
            await self._runtime.part(SideTopics).ensure(
                name, served, config, extra_bytes=REASON_BYTES, retries=False
            )
        except KafkaError as error:
            if not error.code.retriable:
                raise
            await wait.pause(error)
            return False
        wait.end()
        return True

    async def _queue(self, record: ConsumerRecord[K, V]) -> None:
        partition = record.topic_partition
        if not self._queues.follows(partition, record.offset):
            await self._stop_work((partition,), orderly=False)
        size = _JOB_BYTES + record_size(record.raw_key, record.raw_value) + headers_size(list(record.headers))
        self._queues.add(KeyedJob(record, partition, record.offset, self._key(record), size))
        self._last_size = size

    def _poll_size(self) -> int:
        return min(super()._poll_size(), _POLL_BYTES // self._last_size + 1)

    def _unwanted(self) -> set[TopicPartition]:
        return super()._unwanted() | self._queues.full

    # -- differences between records, batches and transactions ------------------------------------

    def _key(self, record: ConsumerRecord[K, V]) -> bytes | None:
        return record.raw_key

    def _subject(
        self, job: KeyedJob[ConsumerRecord[K, V]]
    ) -> ConsumerRecord[K, V] | list[ConsumerRecord[K, V]]:
        return job.record

    def _argument(self, attempt: Attempt[K, V]) -> object:
        """Make the handler's argument."""
        return attempt.records[0]

    def _output(self, _: Attempt[K, V]) -> Sequence[EncodedRecord]:
        """End an attempt's sending, and return its records."""
        return ()

    # -- attempts ---------------------------------------------------------------------------------

    def _advance(self) -> None:
        """Start the records that may run."""
        now = self._loop.time()
        while len(self._running) < self._concurrency and self._failure is None:
            if (job := self._queues.start(now)) is None:
                self._wake_by(self._queues.next_retry)
                return
            attempt = Attempt(job, self._subject(job), now + self._timeout, now + self._slow.patience)
            if self._feed.observer is not None:
                attempt.span = self._feed.observer.begin(attempt.subject, job.attempts)
            task = asyncio.create_task(self._call(attempt))
            task.add_done_callback(self._ended)
            self._running[task] = attempt
            self._wake_by(min(attempt.deadline, attempt.slow_at))

    def _wake_by(self, moment: float) -> None:
        if moment < self._wake_at:
            if self._timer is not None:
                self._timer.cancel()
            self._timer = self._loop.call_at(moment, self._wake)
            self._wake_at = moment

    def _wake(self) -> None:
        self._wake_at = math.inf
        for task, attempt in self._running.items():
            if attempt.deadline <= self._loop.time():
                self._expire(task, attempt)
            elif attempt.slow_at <= self._loop.time():
                attempt.slow_at = math.inf
                self._slow.add(task, attempt)
            self._wake_by(min(attempt.deadline, attempt.slow_at))
        self._advance()

    def _expire(self, task: asyncio.Task[None], attempt: Attempt[K, V]) -> None:
        record = attempt.job.record
        attempt.slow_at = math.inf
        problem = f"The handler has not finished {attempt!r} within {self._timeout:g} s"
        if attempt.timeout is None:
            attempt.timeout = HandlerTimeoutError(f"{problem}. Fix the handler, or raise timeout=.", record)
            attempt.deadline = self._loop.time() + self._feed.cleanup_timeout
            task.cancel()
        else:  # a retry beside the running attempt would break the key's order
            attempt.deadline = math.inf
            attempt.is_stuck = True
            advice = "Let CancelledError propagate, and give blocking calls a timeout."
            self._fail(HandlerTimeoutError(f"{problem}, and cannot be cancelled. {advice}", record))

    async def _call(self, attempt: Attempt[K, V]) -> None:
        if attempt.span is not None:
            attempt.span.enter()
        self._feed.adopt_outputs()
        originals = attempt.subject if isinstance(attempt.subject, list) else [attempt.subject]
        attempt.records = [decoded_copy(record, attempt.job.attempts) for record in originals]
        attempt.argument = self._argument(attempt)
        if inspect.isawaitable(result := self._handler(attempt.argument)):
            result = await with_usable_connections(result)
        if inspect.isgenerator(result) or inspect.isasyncgen(result):
            raise UsageError(GENERATOR_HANDLER)

    def _ended(self, task: asyncio.Task[None]) -> None:
        attempt = self._running.pop(task)
        self._slow.remove(task)
        self._changed.set()
        error = error_of(task)
        output = self._output(attempt)
        if attempt.timeout is not None:
            attempt.timeout.__cause__ = error
            error = attempt.timeout
        is_cancelled = self._owner is not None and self._owner.cancelling() > self._cancellations
        if error is None and is_cancelled and task.cancelling():  # the handler has caught its cancellation
            error = asyncio.CancelledError()
        rejected = [
            (record, record._rejection) for record in attempt.records if record._rejection is not None
        ]
        if attempt.span is not None:
            attempt.span.end(rejected[0][1] if rejected and error is None else error)
        if error is not None and (is_cancelled or isinstance(error, KeyboardInterrupt | SystemExit)):
            self._fail(asyncio.CancelledError())  # the program is ending; the record is not at fault
        elif error is not None and self._runtime.is_closing:  # the handler may have used the client
            self._fail(ClientClosedError(CLOSED))
        elif self._queues.holds(attempt.job):
            try:
                # After an exception, the other records of a batch need another attempt.
                if rejected and (error is None or len(rejected) == len(attempt.records)):
                    self._set_aside(attempt, rejected)
                elif error is None:
                    self._finish_job(attempt.job, output)
                else:
                    self._settle_failure(attempt, error)
            except Exception as failure:  # noqa: BLE001 - `run` raises it; a user's backoff may raise anything
                self._fail(failure)
        self._advance()

    def _finish_job(self, job: KeyedJob[ConsumerRecord[K, V]], output: Sequence[EncodedRecord]) -> None:
        if output:
            offset, passed = self._queues.finish(job, output, _JOB_BYTES + sum(map(encoded_size, output)))
        else:
            offset, passed = self._queues.finish(job)
        self.finish(job.partition, offset, list(chain.from_iterable(passed)) if passed else ())

    @property
    def _in_group(self) -> str:
        """Words for a log line, which tell two handlers of one topic apart."""
        return f" in group {group}" if (group := self._feed.settings.get("group_id")) else ""

    def _settle_failure(self, attempt: Attempt[K, V], error: BaseException) -> None:
        job = attempt.job
        policy = self._policy
        observer = self._feed.observer
        if attempt.argument is not None and job.attempts <= policy.retries:
            pause = policy.pause(job.attempts)
            most = policy.retries + 1
            text = "attempt %d of %d for %r%s failed, retry in %g s: %r"
            _log.warning(text, job.attempts, most, attempt, self._in_group, pause, error)
            self._queues.retry(job, self._loop.time() + pause)
            if observer is not None and attempt.span is not None:
                observer.retried(attempt.span)
        elif policy.dead_letter is None:
            if attempt.timeout is not None:
                raise attempt.timeout
            raise HandlerError(
                f"{attempt!r} failed in attempt {job.attempts} with {error!r}, and is not committed. "
                f"Fix the cause, or pass retries= or dead_letter= to {self._OPENER}.",
                job.record,
            ) from error
        elif job.batch_size > 1:
            _log.info("%r is split in half to find its failing records: %r", attempt, error)
            if attempt.argument is None:  # the handler was not called, so the halves keep their retries
                job.attempts -= 1
            self._queues.halve(job)
        else:
            self._set_aside(attempt, [(job.record, error)])

    def _set_aside(
        self, attempt: Attempt[K, V], failures: Sequence[tuple[ConsumerRecord[K, V], BaseException]]
    ) -> None:
        """Finish the attempt's job, with a dead letter for each failed record as its only output."""
        job = attempt.job
        topic = self._policy.dead_letter
        observer = self._feed.observer
        letters = []
        for record, error in failures:
            if topic is None:
                advice = f"Pass dead_letter= to {self._OPENER}."
                raise HandlerError(
                    f"{record!r} was rejected, and is not committed. {advice}", record
                ) from error
            _log.warning("%r%s goes to %s: %r", record, self._in_group, topic, error, exc_info=error)
            letters.append(dead_letter(topic, record, self._feed.settings["group_id"], job.attempts, error))
            if observer is not None and attempt.span is not None:
                observer.set_aside(attempt.span, topic, error)
        self._finish_job(job, letters)

    def _fail(self, error: BaseException) -> None:
        if self._failure is None:
            self._failure = error
        self._changed.set()

    # -- giving up partitions ---------------------------------------------------------------------

    async def _stop_work(self, partitions: Partitions, *, orderly: bool) -> None:
        if orderly:
            await self._wind_down(partitions)
        self._queues.drop(partitions)
        self._changed.set()
        await self._cancel_dropped()
        if not self._queues.partitions and not self._running and self._timer is not None:
            self._timer.cancel()
            self._wake_at = math.inf

    async def _cancel_dropped(self) -> None:
        """End the attempts of dropped records. A thread cannot be cancelled, and may use up its timeout."""
        dropped = {
            task: attempt for task, attempt in self._running.items() if not self._queues.holds(attempt.job)
        }
        for task in dropped:
            task.cancel()
        if awaited := [task for task, attempt in dropped.items() if not attempt.is_stuck]:
            _, stuck = await asyncio.wait(awaited, timeout=self._feed.cleanup_timeout)
            for task in stuck:
                dropped[task].is_stuck = True
        # The partition may come back, and its keys would then run twice at once.
        while self._failure is None and not all(task.done() for task in dropped):
            self._changed.clear()
            if self._is_stopping:
                self._fail(
                    HandlerTimeoutError("A handler cannot be cancelled. Let CancelledError propagate.")
                )
            else:
                await self._changed.wait()

    async def _wind_down(self, partitions: Partitions) -> None:
        """Finish the records up to the newest started record, so that the next owner repeats none."""
        queues = self._queues
        deadline = self._loop.time() + self._feed.drain_timeout
        queues.wind_down(partitions)
        with suppress(TimeoutError):
            async with asyncio.timeout_at(deadline):
                while any(partition in queues for partition in partitions) and (
                    any(not attempt.is_stuck for attempt in self._running.values())
                    or (self._failure is None and queues.next_retry < deadline)
                ):
                    self._changed.clear()
                    await self._changed.wait()


def error_of(task: asyncio.Task[None]) -> BaseException | None:
    """The exception or cancellation of a task that is done."""
    try:
        return task.exception()
    except asyncio.CancelledError as cancellation:
        return cancellation
