"""Runs a synchronous client in a process that gevent has patched.

A patched thread is a greenlet, and all greenlets would see its event loop as running. Django then refuses
queries, and a second loop cannot start. So the loop gets a thread of the operating system, while callers and
handlers stay greenlets. gevent's own locks and queues must not be shared between the two.
"""

import asyncio
import os
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any, cast

import gevent
from gevent.event import Event

from kraft.sdk.workers import BlockingJob, WorkerThreads
from kraft.sync.green_logs import LogRelay
from kraft.sync.threads import ClientLoop, ClientThreads, Inbox, Lock, unpatched

_BLOCKING_WAIT = 0.005
"""Seconds for which a greenlet may stop all greenlets while it waits for the event loop's thread."""
_EXIT_POLL = 0.001
"""Seconds between two looks at a thread that is exiting."""
_EXIT_POLLS = 10_000


def _start_native(run: Callable[[], None], logs: LogRelay) -> None:
    def run_and_clean_up() -> None:
        logs.serve_this_thread()
        hub = gevent.get_hub()  # patched sockets make a hub in each thread, with descriptors of its own
        try:
            run()
        finally:
            hub.destroy(destroy_loop=True)

    unpatched("_thread", "start_new_thread")(run_and_clean_up, ())


class _YieldingLock:
    """Lets other greenlets run during a long wait: the loop's thread may wait for one of their locks."""

    def __init__(self) -> None:
        self._lock = unpatched("_thread", "RLock")()

    def acquire(self) -> None:
        while not self._lock.acquire(timeout=_BLOCKING_WAIT):
            gevent.sleep(_BLOCKING_WAIT)

    def release(self) -> None:
        self._lock.release()

    def __enter__(self) -> None:
        self.acquire()

    def __exit__(self, *_: object) -> None:
        self.release()


class _Doorbell:
    """Wakes greenlets from another thread."""

    def __init__(self) -> None:
        self._lock = unpatched("_thread", "RLock")()
        self._watchers: list[Any] = []

    def ring(self) -> None:
        with self._lock:
            for watcher in self._watchers:
                watcher.send()

    def wait(self, until: Callable[[], object]) -> None:
        with self._listening() as rung:
            while not until():
                rung.wait()
                rung.clear()

    @contextmanager
    def _listening(self) -> Iterator[Any]:
        rung = Event()
        watcher = gevent.get_hub().loop.async_()
        watcher.start(rung.set)
        with self._lock:
            self._watchers.append(watcher)
        try:
            yield rung
        finally:
            with self._lock:
                self._watchers.remove(watcher)
            watcher.close()


class _GreenInbox:
    def __init__(self) -> None:
        self._items: deque[BlockingJob | None] = deque()
        self._bell = _Doorbell()

    def put(self, item: BlockingJob | None) -> None:
        self._items.append(item)
        self._bell.ring()

    def get(self) -> BlockingJob | None:
        if not self._items:
            self._bell.wait(lambda: self._items)
        return self._items.popleft()

    def empty(self) -> bool:
        return not self._items


def _run_quietly(job: BlockingJob) -> None:
    with suppress(BaseException):  # the job's result has the failure
        job.run()


class _GreenWorkers(WorkerThreads):
    """Runs each job in a greenlet of the application, where the job may use the application's connections."""

    def __init__(self) -> None:
        super().__init__()
        self._hub = gevent.get_hub()

    def _start(self, job: BlockingJob) -> None:
        self._hub.loop.run_callback_threadsafe(gevent.spawn, _run_quietly, job)


class _GreenLoop(ClientLoop):
    under_gevent = True

    def __init__(self, busy: Lock, logs: LogRelay) -> None:
        super().__init__(busy)
        self._logs = logs

    def run_in_executor[T](self, _: Any, func: Callable[..., T], *args: Any) -> asyncio.Future[T]:  # type: ignore[override]
        """Use a new thread, because an executor's greenlets would never get a turn in the loop's thread."""
        job = BlockingJob(partial(func, *args))
        _start_native(partial(_run_quietly, job), self._logs)
        return cast("asyncio.Future[T]", job.result)

    async def getaddrinfo(self, host: Any, port: Any, **options: int) -> Any:
        return await self.run_in_executor(
            None, partial(unpatched("socket", "getaddrinfo"), host, port, **options)
        )


class GreenThreads(ClientThreads):
    """`ClientThreads` under gevent."""

    def __init__(self) -> None:
        self.busy = _YieldingLock()
        self._logs = LogRelay()
        self.loop = _GreenLoop(self.busy, self._logs)
        self.workers = _GreenWorkers()
        self._has_ended = False
        self._native_id = 0
        self._ending = _Doorbell()

    def caller(self) -> object:
        """The greenlet. With `patch_all(thread=False)`, all greenlets have the same `current_thread`."""
        return gevent.getcurrent()

    def new_inbox(self) -> Inbox:
        return _GreenInbox()

    def start(self, run: Callable[[], None]) -> None:
        def run_and_tell() -> None:
            self._native_id = unpatched("_thread", "get_native_id")()
            try:
                run()
            finally:
                self._has_ended = True
                self._ending.ring()

        _start_native(run_and_tell, self._logs)

    def join(self) -> None:
        """Wait until the thread is gone: greenlet crashes if a thread exits after the interpreter."""
        self._ending.wait(lambda: self._has_ended)
        self._logs.write()
        for _ in range(_EXIT_POLLS):
            if not os.path.exists(f"/proc/self/task/{self._native_id}"):
                return
            gevent.sleep(_EXIT_POLL)
