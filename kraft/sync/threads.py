"""The threads, locks and queues of a synchronous client. `greenlets` has their counterparts for gevent."""

import asyncio
import selectors
import sys
import threading
from collections.abc import Callable
from typing import Any, Protocol

from kraft.sdk.errors import UsageError
from kraft.sdk.workers import BlockingJob, WorkerThreads
from kraft.system.steady_clock import steady_clock
from kraft.system.waits import InterruptibleQueue

POLL_INTERVAL = 0.001
"""Seconds for which a loop with ready callbacks may go on without a look at its sockets."""


def is_under_gevent() -> bool:
    """Whether gevent has replaced the threads or the queues, so that real threads cannot share them."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and any(map(monkey.is_module_patched, ("threading", "queue")))


def refuse_eventlet() -> None:
    """Raise UsageError if eventlet has patched this process. The event loop needs a real thread."""
    patcher = sys.modules.get("eventlet.patcher")
    if patcher is not None and patcher.is_monkey_patched("thread"):
        raise UsageError("eventlet is not supported. Use gevent, threads or processes.")


def unpatched(module: str, name: str) -> Any:
    """A name of the standard library as it was before gevent patched its module."""
    if "gevent.monkey" in sys.modules:
        return sys.modules["gevent.monkey"].get_original(module, name)
    return getattr(sys.modules[module], name)


class Lock(Protocol):
    """A reentrant lock. `release` raises RuntimeError in a thread that does not hold the lock."""

    def acquire(self) -> object: ...
    def release(self) -> None: ...
    def __enter__(self) -> object: ...
    def __exit__(self, kind: Any, error: Any, traceback: Any, /) -> None: ...


class Inbox(Protocol):
    """A queue from the event loop's thread to one waiting thread."""

    def put(self, item: BlockingJob | None, /) -> None: ...
    def get(self) -> BlockingJob | None: ...
    def empty(self) -> bool: ...


class ClientLoop(asyncio.SelectorEventLoop):
    """An event loop that releases `busy` while it waits for events.

    asyncio polls in each pass, and a call takes about seven passes. Each poll gives up the GIL, and a busy
    thread of the application then keeps the GIL for 5 ms. So this loop polls only when it has nothing to do,
    or after `POLL_INTERVAL`.
    """

    def __init__(self, busy: Lock) -> None:
        selector = unpatched(selectors.__name__, "DefaultSelector")()
        select = selector.select
        now = steady_clock()
        next_poll = 0.0

        def select_unlocked(timeout: float | None = None) -> object:
            nonlocal next_poll
            if timeout == 0 and now() < next_poll:
                return ()
            busy.release()
            try:
                return select(timeout)
            finally:
                busy.acquire()
                next_poll = now() + POLL_INTERVAL

        selector.select = select_unlocked
        self.time = now  # type: ignore[method-assign]
        super().__init__(selector)

    def run_in_executor[T](self, executor: Any, func: Callable[..., T], *args: Any) -> asyncio.Future[T]:  # type: ignore[override]
        try:
            return super().run_in_executor(executor, func, *args)
        except RuntimeError:  # executors end before `atexit`, where the last flush may resolve a host name
            result = self.create_future()
            result.set_result(func(*args))
            return result

    async def shutdown_default_executor(self, timeout: float | None = None) -> None:
        """Leave the executor to `close`. Waiting needs a new thread, which cannot start in `atexit`."""


class ClientThreads:
    """The event loop of one client with its thread, and the workers of its handlers."""

    def __init__(self) -> None:
        self.busy: Lock = threading.RLock()
        self.loop = ClientLoop(self.busy)
        self.workers = WorkerThreads()

    def caller(self) -> object:
        """The thread that makes a call."""
        return threading.current_thread()

    def new_inbox(self) -> Inbox:
        """Make the inbox of one call."""
        return InterruptibleQueue()

    def start(self, run: Callable[[], None]) -> None:
        """Start the event loop's thread."""
        self._thread = threading.Thread(target=run, name="kraft-client", daemon=True)
        self._thread.start()

    def join(self) -> None:
        """Wait for the end of the event loop's thread."""
        self._thread.join()
