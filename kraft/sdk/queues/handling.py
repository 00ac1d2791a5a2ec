"""`Queue.handle`: calls a function for each task. Returning accepts the task, and raising releases it."""

import asyncio
import inspect
import logging
from collections.abc import Callable
from contextlib import suppress
from contextvars import ContextVar
from typing import TYPE_CHECKING

import msgspec

from kraft.sdk.closing import cleanup_timeout
from kraft.sdk.django_connections import with_usable_connections
from kraft.sdk.errors import HandlerTimeoutError, UsageError
from kraft.sdk.flows.durations import Duration
from kraft.sdk.flows.handling import GENERATOR_HANDLER, checked_timeout, error_of
from kraft.sdk.health import Vitals
from kraft.sdk.outputs import Outputs
from kraft.sdk.queues.feed import TaskFeed, cancel
from kraft.sdk.queues.tasks import QueueTask
from kraft.sdk.slow_calls import SlowCalls
from kraft.sdk.workers import WorkerThreads

if TYPE_CHECKING:
    from kraft.sdk.telemetry.reading import ProcessSpan

_log = logging.getLogger(__name__)

_current: ContextVar[object] = ContextVar("task handling", default=None)
"""The handling to which the running code belongs. Such code must not wait for the handling's end."""


class TaskNotBegunError(Exception):
    """A framework's handler raises this to give its task back, at no cost to the task's attempts."""


class _Attempt[K, V](msgspec.Struct):
    task: QueueTask[K, V]
    span: ProcessSpan | None = None
    timer: asyncio.TimerHandle | None = None
    timeout: HandlerTimeoutError | None = None
    has_begun: bool = False
    is_stuck: bool = False


class TaskHandling[K, V]:
    """Runs up to `concurrency` calls of `handler`, each for up to `timeout` seconds."""

    def __init__(
        self,
        feed: TaskFeed[K, V],
        handler: Callable[[QueueTask[K, V]], object],
        concurrency: int,
        timeout: float | None,
    ) -> None:
        self._feed = feed
        self._handler = handler
        self._concurrency = concurrency
        self._timeout = timeout
        self._slow = SlowCalls(
            feed.runtime.part(Vitals).warnings, f"the handler of queue {feed.name}", timeout
        )
        self._loop = asyncio.get_running_loop()
        is_async = inspect.iscoroutinefunction(handler) or inspect.iscoroutinefunction(type(handler).__call__)
        needs_threads = not is_async and not getattr(self._loop, "virtual_time", False)
        self._threads = WorkerThreads() if needs_threads else None
        self._running: dict[asyncio.Task[None], _Attempt[K, V]] = {}
        self._ended = asyncio.Event()

    async def run(self, *, until_end: bool) -> None:
        """Handle tasks until the feed stops. Then let the running tasks finish, and close the feed."""
        feed = self._feed
        token = _current.set(self)
        feed.is_driven = True
        taking = None
        try:
            if until_end:
                await feed.stop_at_end()
            taking = asyncio.create_task(self._take())
            await feed.stopped.wait()
        finally:
            try:
                feed.stop()
                if taking is not None:
                    await cancel(taking)
                await self._await_running(feed.drain_timeout)
            finally:  # a second cancellation skips the wait
                try:
                    await self._abandon()
                finally:
                    _current.reset(token)
                    self._ended.set()
        if feed.failure is not None:
            raise feed.failure

    async def wait(self) -> None:
        """Wait for the end of `run`, unless `run` waits for the caller."""
        if _current.get() is not self:
            await self._ended.wait()

    async def _take(self) -> None:
        feed = self._feed
        feed.want(self._concurrency)
        try:
            while True:
                while len(self._running) >= self._concurrency:
                    feed.changed.clear()
                    await feed.changed.wait()
                if not (tasks := await feed.take(self._concurrency - len(self._running))):
                    return
                feed.want(-len(tasks))
                for task in tasks:
                    self._start(task)
        except Exception as error:  # noqa: BLE001 - `run` raises it; a user's serializer may raise anything
            feed.fail(error)

    def _start(self, task: QueueTask[K, V]) -> None:
        attempt = _Attempt(task)
        if self._feed.observer is not None:
            attempt.span = self._feed.observer.begin(task, task.delivery_count)
        call = asyncio.create_task(self._call(attempt))
        call.add_done_callback(self._finish)
        self._running[call] = attempt
        if self._timeout is not None and self._timeout <= self._slow.patience:
            attempt.timer = self._loop.call_later(self._timeout, self._expire, call, attempt)
        else:
            attempt.timer = self._loop.call_later(self._slow.patience, self._note_slow, call, attempt)

    def _note_slow(self, call: asyncio.Task[None], attempt: _Attempt[K, V]) -> None:
        self._slow.add(call, attempt.task)
        if self._timeout is not None:
            attempt.timer = self._loop.call_later(
                self._timeout - self._slow.patience, self._expire, call, attempt
            )

    async def _call(self, attempt: _Attempt[K, V]) -> None:
        if attempt.span is not None:
            attempt.span.enter()
        attempt.task._outputs = Outputs("its task is not finished")
        attempt.task._outputs.adopt()
        if self._threads is None:
            result = self._begin(attempt)
        else:
            result = await self._call_in_thread(self._threads, attempt)
        if inspect.isawaitable(result):
            result = await with_usable_connections(result)
        if inspect.isgenerator(result) or inspect.isasyncgen(result):
            error = UsageError(GENERATOR_HANDLER)
            self._feed.fail(error)
            raise error

    def _begin(self, attempt: _Attempt[K, V]) -> object:
        """Call the handler, unless the lock is lost or in doubt, as after a blocked event loop."""
        delivery = attempt.task._delivery
        attempt.has_begun = delivery is not None and delivery.is_held
        return self._handler(attempt.task) if attempt.has_begun else None

    async def _call_in_thread(self, threads: WorkerThreads, attempt: _Attempt[K, V]) -> object:
        """A lambda may return a coroutine, which then runs on the event loop."""
        results: list[object] = []
        try:
            await threads.run(lambda argument: results.append(self._begin(argument)), attempt)
        except asyncio.CancelledError:
            if results and inspect.iscoroutine(results[0]):
                results[0].close()
            raise
        return results[0]

    def _expire(self, call: asyncio.Task[None], attempt: _Attempt[K, V]) -> None:
        problem = f"The handler has not finished {attempt.task!r} within {self._timeout:g} s"
        if attempt.timeout is None:
            advice = "Fix the handler, or raise timeout=."
            attempt.timeout = HandlerTimeoutError(f"{problem}. {advice}", attempt.task)
            limit = cleanup_timeout(self._feed.settings)
            attempt.timer = self._loop.call_later(limit, self._expire, call, attempt)
            call.cancel()
        else:  # such calls would take up all slots, one by one
            attempt.is_stuck = True
            advice = "Let CancelledError propagate, and give blocking calls a timeout."
            attempt.task.release(attempt.timeout)
            self._feed.fail(
                HandlerTimeoutError(f"{problem}, and cannot be cancelled. {advice}", attempt.task)
            )

    def _finish(self, call: asyncio.Task[None]) -> None:
        attempt = self._running.pop(call)
        feed = self._feed
        task = attempt.task
        error = error_of(call)
        self._slow.remove(call)
        if attempt.timer is not None:
            attempt.timer.cancel()
        if attempt.timeout is not None:
            attempt.timeout.__cause__ = error
            error = attempt.timeout
        elif error is None and call.cancelling() and feed.stopped.is_set():  # the handler has caught that
            error = asyncio.CancelledError()
        if attempt.span is not None:
            attempt.span.end(error)
        if isinstance(error, TaskNotBegunError) or (not attempt.has_begun and attempt.timeout is None):
            feed.give_back(task)
        elif error is None:
            task.accept()
            if task.outcome != "accepted":
                self._report(attempt, None)
        else:
            task.release(error)
            self._report(attempt, error)
        feed.want(1)
        feed.changed.set()

    def _report(self, attempt: _Attempt[K, V], error: BaseException | None) -> None:
        task = attempt.task
        feed = self._feed
        observer = self._feed.observer
        count = task.delivery_count
        reason = f"the handler has {task.outcome} it" if error is None else repr(error)
        if isinstance(error, asyncio.CancelledError) and feed.stopped.is_set():
            reason = "the worker has stopped, and has cancelled the handler (see drain_timeout_ms)"
        if task.outcome == "accepted":
            _log.warning("%r was accepted, and its handler has failed afterwards", task, exc_info=error)
        elif task.outcome == "rejected" or feed.is_last_attempt(task):
            _log.warning("%r %s after attempt %d: %s", task, feed.fate, count, reason, exc_info=error)
            if observer is not None and attempt.span is not None and feed.group.dead_letter is not None:
                observer.set_aside(attempt.span, feed.group.dead_letter, error)
        else:
            level = logging.INFO if error is None else logging.WARNING
            most = feed.group.attempts or "several"
            _log.log(
                level, "attempt %d of %s for %r in queue %s failed: %s", count, most, task, feed.name, reason
            )
            if observer is not None and attempt.span is not None:
                observer.retried(attempt.span)

    async def _await_running(self, timeout: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                while any(not attempt.is_stuck for attempt in self._running.values()):
                    self._feed.changed.clear()
                    await self._feed.changed.wait()

    async def _abandon(self) -> None:
        """Cancel the calls that still run, and close the feed, which releases their tasks."""
        if self._threads is not None:
            self._threads.stop()  # first, so that a cancellation does not wait for a thread
        for call in self._running:
            call.cancel()
        try:
            await self._await_running(cleanup_timeout(self._feed.settings))
        finally:
            await self._feed.close(failing=self._feed.failure is not None)


def checked_limit(handler: object, concurrency: int, timeout: Duration | None) -> float | None:
    """Check the arguments of `handle`, and return the timeout in seconds; raises UsageError."""
    limit = checked_timeout(handler, concurrency, 0 if timeout is None else timeout)
    return None if timeout is None else limit
