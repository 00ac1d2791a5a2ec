"""The queue of `Topic.queue`."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from functools import partial
from typing import Any, Self

from kraft.sdk.closing import drain
from kraft.sdk.errors import CLOSED, ClientClosedError, CommitFailedError, UsageError
from kraft.sdk.flows.durations import Duration, seconds
from kraft.sdk.queues.feed import TaskFeed
from kraft.sdk.queues.handling import TaskHandling, checked_limit
from kraft.sdk.queues.options import QueueOptions, queue_options
from kraft.sdk.queues.tasks import QueueTask
from kraft.sdk.reading.background import BackgroundHandler
from kraft.sdk.reading.holders import RecordHolder, current_holder, is_running
from kraft.sdk.reading.loops import watched
from kraft.sdk.settings.from_text import switch_from_text
from kraft.sdk.typed_topic import TypedTopic


class AsyncQueue[K, V]:
    """One worker of a queue: `async with topic.queue("resize") as queue`, then `await queue.handle(resize)`.

    All workers with the same name share the topic's records, one by one and in no fixed order. A worker takes
    a task only when it can start the task, and renews the task's lock until the task has an outcome.
    `async for task in queue` gives one task after the other, each of which needs its outcome in the loop.
    """

    def __init__(
        self, topic: TypedTopic[K, V] | Sequence[TypedTopic[K, V]], name: str, options: QueueOptions
    ) -> None:
        options = queue_options(options)
        self._feed = TaskFeed([topic] if isinstance(topic, TypedTopic) else topic, name, options)
        self.runtime = self._feed.runtime
        self._until_end = options.get("until_end", False)
        self._handling: TaskHandling[K, V] | None = None
        self._holders: dict[QueueTask[K, V], RecordHolder] = {}
        self.runtime.consumers.add(self)

    def __repr__(self) -> str:
        return f"<Queue {self.name} of {', '.join(self._feed.topic_names)}>"

    @property
    def name(self) -> str:
        """The name of the queue, and of its share group."""
        return self._feed.name

    @property
    def dead_letter(self) -> str | None:
        """The topic for rejected and exhausted tasks, once the queue is open. None if no topic is known."""
        return self._feed.group.dead_letter

    async def __aenter__(self) -> Self:
        await self._feed.open(self._close_with_client)
        if self._until_end:
            try:
                await self._feed.stop_at_end()
            except BaseException:
                await self._feed.close(failing=True)
                raise
        return self

    async def open(self) -> Self:
        """Open the queue without a block. End with `close`, or with the client."""
        return await self.__aenter__()

    def __aexit__(
        self, kind: object, error: BaseException | None, traceback: object
    ) -> Coroutine[Any, Any, None]:
        return self._close(current_holder(), failing=error is not None)

    def stop(self) -> None:
        """Take no more tasks, so that `handle` and loops end after their running tasks.

        The call does not wait. Any thread or signal handler may call this.
        """
        self._feed.is_stopping = True
        self.runtime.call_soon(self._feed.stop)

    def close(self) -> Coroutine[Any, Any, None]:
        """Stop, let the running tasks finish for up to `drain_timeout_ms`, and leave the group.

        Tasks that are left without an outcome are released. The call never waits for the caller's own tasks.
        """
        return self._close(current_holder(), failing=False)

    async def _close(self, caller: RecordHolder, *, failing: bool) -> None:
        feed = self._feed
        if self.runtime.is_forked:
            return
        feed.stop()
        if self._handling is not None:
            await self._handling.wait()
            return
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(feed.drain_timeout):
                    while not feed.is_closed and self._is_held_by_others(caller):
                        feed.changed.clear()
                        await feed.changed.wait()
        finally:
            await feed.close(failing=failing)

    def _is_held_by_others(self, caller: RecordHolder) -> bool:
        holders = (holder for task, holder in self._holders.items() if task.outcome is None)
        return any(holder is not caller and is_running(holder) for holder in holders)

    async def _wind_down(self) -> None:
        if self._handling is not None:
            await self.close()
        else:
            await drain(lambda: any(task.outcome is None for task in self._holders), self._feed.drain_timeout)

    async def _close_with_client(self) -> None:
        if not self._feed.is_stopping:
            self._feed.fail(ClientClosedError(CLOSED))
        if self._handling is not None:
            await self._handling.wait()

    async def handle(
        self,
        handler: Callable[[QueueTask[K, V]], object],
        *,
        concurrency: int = 1,
        timeout: Duration | None = None,
        until_end: bool = False,
    ) -> None:
        """Call a function for each task, up to `concurrency` at once. A plain function runs on threads.

        Returning accepts the task. An exception or the `timeout` releases the task for its next attempt, and
        `task.reject()` sets the task aside. Runs until `stop`, `close` or a cancellation, after each of which
        the running tasks get `drain_timeout_ms` to finish. With `until_end`, the call returns when the group
        has finished the tasks that exist at the call. The queue is closed afterwards.
        """
        limit = checked_limit(handler, concurrency, timeout)
        self._check_taking()
        self._handling = TaskHandling(self._feed, handler, concurrency, limit)
        await self._handling.run(until_end=switch_from_text("until_end", until_end) and not self._until_end)
        await self.runtime.hold_if_exiting()

    def handle_in_background(
        self,
        handler: Callable[[QueueTask[K, V]], object],
        *,
        concurrency: int = 1,
        timeout: Duration | None = None,
        on_failure: Callable[[Exception], object] | None = None,
    ) -> BackgroundHandler:
        """Start `handle` beside your code, as `Reader.handle_in_background` does."""
        checked_limit(handler, concurrency, timeout)
        run = partial(self.handle, handler, concurrency=concurrency, timeout=timeout)
        return self._in_background(run, on_failure)

    def _in_background(
        self, run: Callable[[], Awaitable[None]], on_failure: Callable[[Exception], object] | None
    ) -> BackgroundHandler:
        self._feed.runs_unattended = not self._until_end
        return BackgroundHandler(self.runtime, self._feed, self.__aenter__, run, self.close, on_failure)

    def _check_taking(self) -> None:
        _ = self._feed.member
        if self._handling is not None:
            raise UsageError("The queue already has a handler. Raise concurrency=, or call queue() again.")

    def __aiter__(self) -> AsyncIterator[QueueTask[K, V]]:
        tasks = _Tasks(self)
        observer = self._feed.observer
        return watched(tasks, tasks.__anext__, current_holder(), None, observer.loop if observer else None)

    def __anext__(self) -> Coroutine[Any, Any, QueueTask[K, V]]:
        self._feed.outputs.adopt()
        return self._next(current_holder())

    async def _next(self, caller: RecordHolder) -> QueueTask[K, V]:
        for task in await self._poll(caller, None, 1):
            return task
        raise StopAsyncIteration

    def poll(
        self, max_wait: Duration = 1.0, max_tasks: int = 1
    ) -> Coroutine[Any, Any, list[QueueTask[K, V]]]:
        """Take up to `max_tasks` tasks, or none after `max_wait`. Each task is held until its outcome."""
        if not isinstance(max_tasks, int) or max_tasks < 1:
            raise UsageError(f"max_tasks={max_tasks!r} is wrong. Pass an int of at least 1.")
        self._feed.outputs.adopt()
        return self._poll(current_holder(), seconds("max_wait", max_wait), max_tasks)

    async def _poll(self, caller: RecordHolder, max_wait: float | None, most: int) -> list[QueueTask[K, V]]:
        self._check_taking()
        await self.runtime.hold_if_exiting()
        feed = self._feed
        tasks = []
        feed.want(most)
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(max_wait):
                    tasks = await feed.take(most)
        finally:
            feed.want(-most)
        await self.runtime.hold_if_exiting()
        if feed.failure is not None and not tasks:
            raise feed.failure
        if len(self._holders) > 2 * feed.member.unsettled:
            self._holders = {task: holder for task, holder in self._holders.items() if task.outcome is None}
        self._holders.update(dict.fromkeys(tasks, caller))
        return tasks

    async def flush(self) -> None:
        """Wait until the brokers have stored the outcomes so far. Outcomes are also sent without this call.

        Raises CommitFailedError if an acceptance or a rejection was lost since the previous call.
        """
        await self._feed.await_acceptances()
        await self._feed.member.flush()
        self._feed.outputs.check()
        lost = self._feed.lost_outcomes
        self._feed.lost_outcomes = 0
        if lost:
            raise CommitFailedError(
                f"Queue {self.name!r} has lost the outcome of {lost} of its tasks, which may run again."
            )

    def traced(self, task: QueueTask[K, V]) -> AbstractContextManager[None]:
        """Run a `with` block in the span of a task from `poll`. Does nothing without `telemetry`."""
        return nullcontext() if self._feed.observer is None else self._feed.observer.processing(task)


class _Tasks[K, V](AsyncIterator[QueueTask[K, V]]):
    """The iterator of one loop."""

    def __init__(self, queue: AsyncQueue[K, V]) -> None:
        self._queue = queue
        self._previous: QueueTask[K, V] | None = None

    def __anext__(self) -> Coroutine[Any, Any, QueueTask[K, V]]:
        self._queue._feed.outputs.adopt()
        return self._next(current_holder())

    async def _next(self, caller: RecordHolder) -> QueueTask[K, V]:
        if self._previous is not None:
            self._previous._check_outcome()
        self._previous = await self._queue._next(caller)
        return self._previous


Queue = AsyncQueue
