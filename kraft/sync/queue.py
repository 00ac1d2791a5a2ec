"""The synchronous queue."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from functools import partial
from threading import current_thread
from typing import TYPE_CHECKING, Self

from kraft.sdk.reading.loops import watched
from kraft.sync.background import BackgroundHandler, start_in_background
from kraft.sync.handlers import BlockingHandling
from kraft.sync.loop_thread import LoopThread

if TYPE_CHECKING:
    from kraft.sdk.flows.durations import Duration
    from kraft.sdk.queues.queue import AsyncQueue
    from kraft.sdk.queues.tasks import QueueTask


class SyncQueue[K, V]:
    """One worker of a queue: `with topic.queue("resize") as queue`, then `queue.handle(resize)`.

    The client's own thread renews the locks, so a task may block for any time. Threads can share a queue.
    """

    def __init__(self, loop: LoopThread, twin: AsyncQueue[K, V]) -> None:
        self._loop = loop
        self._twin = twin

    def __repr__(self) -> str:
        return repr(self._twin)

    @property
    def name(self) -> str:
        """The name of the queue, and of its share group."""
        return self._twin.name

    @property
    def dead_letter(self) -> str | None:
        """The topic for rejected and exhausted tasks, once the queue is open. None if no topic is known."""
        return self._twin.dead_letter

    def __enter__(self) -> Self:
        return self.open()

    def open(self) -> Self:
        """Open the queue without a block. End with `close`, or with the client."""
        self._loop.call(self._twin.open)
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self._loop.clean_up(self._twin.__aexit__, kind, error, traceback)

    def stop(self) -> None:
        """Take no more tasks. The call does not wait, and suits a signal handler."""
        self._twin.stop()

    def close(self) -> None:
        """Stop, let the running tasks finish for up to `drain_timeout_ms`, and leave the group."""
        self._loop.clean_up(self._twin.close)

    def handle(
        self,
        handler: Callable[[QueueTask[K, V]], object],
        *,
        concurrency: int = 1,
        timeout: Duration | None = None,
        until_end: bool = False,
    ) -> None:
        """Call a function for each task, on up to `concurrency` threads at once."""
        handle = partial(self._twin.handle, concurrency=concurrency, timeout=timeout, until_end=until_end)
        BlockingHandling(self._loop, handle, handler).wait()

    def handle_in_background(
        self,
        handler: Callable[[QueueTask[K, V]], object],
        *,
        concurrency: int = 1,
        timeout: Duration | None = None,
        on_failure: Callable[[Exception], object] | None = None,
    ) -> BackgroundHandler:
        """Open the queue if necessary, and start `handle` on other threads. `on_failure` gets its error."""
        from kraft.sdk.queues.handling import checked_limit

        checked_limit(handler, concurrency, timeout)
        handle = partial(self._twin.handle, concurrency=concurrency, timeout=timeout)
        handling = BlockingHandling(self._loop, handle, handler)
        return start_in_background(self._loop, self._twin._in_background, handling, on_failure)

    def __iter__(self) -> Iterator[QueueTask[K, V]]:
        tasks = _Tasks(self)
        observer = self._twin._feed.observer
        return watched(tasks, tasks.__next__, current_thread(), None, observer.loop if observer else None)

    def __next__(self) -> QueueTask[K, V]:
        self._twin._feed.outputs.adopt()
        return self._loop.next_of(self._twin.__anext__)

    def poll(self, max_wait: Duration = 1.0, max_tasks: int = 1) -> list[QueueTask[K, V]]:
        """Take up to `max_tasks` tasks, or none after `max_wait`. Each task is held until its outcome."""
        self._twin._feed.outputs.adopt()
        return self._loop.call(self._twin.poll, max_wait, max_tasks)

    def flush(self) -> None:
        """Wait until the brokers have stored the outcomes so far; raises CommitFailedError."""
        self._loop.call(self._twin.flush)

    def traced(self, task: QueueTask[K, V]) -> AbstractContextManager[None]:
        """Run a `with` block in the span of a task from `poll`. Does nothing without `telemetry`."""
        return self._twin.traced(task)


class _Tasks[K, V]:
    """The iterator of one loop."""

    def __init__(self, queue: SyncQueue[K, V]) -> None:
        self._queue = queue
        self._previous: QueueTask[K, V] | None = None

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> QueueTask[K, V]:
        if self._previous is not None:
            self._previous._check_outcome()
        self._previous = next(self._queue)
        return self._previous


Queue = SyncQueue
