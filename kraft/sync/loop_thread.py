"""Runs an asynchronous client on a thread of its own, and lets other threads wait for its calls.

A waiting thread never runs the loop itself, although that would save two changes of threads for each call.
A signal's handler may raise between any two bytecodes of the main thread, as Ctrl-C and Celery's time limits
do. Inside the loop, that exception would end the task that all senders of a partition share, or asyncio would
swallow it. Python cannot defer handlers, and replacing them for each call removes those that C code has set.
"""

import asyncio
import atexit
import copy
import inspect
import threading
import weakref
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, suppress
from contextvars import ContextVar
from functools import partial
from typing import Any

from kraft.sdk.errors import CLOSED, FORKED, ClientClosedError, UsageError
from kraft.sdk.reading.holders import WAITING_THREAD
from kraft.sdk.runtime import RENEWING, SIGTERM_STATUS, ClientRuntime
from kraft.sdk.workers import BlockingJob, JobInterruptedError
from kraft.sync.threads import ClientThreads, Inbox, is_under_gevent, refuse_eventlet


class _Call[T]:
    """A task on the loop, and the inbox of the thread that waits for the task."""

    def __init__(self, function: Callable[[], Awaitable[T]], inbox: Inbox, caller: object) -> None:
        self._function = function
        self.caller = caller
        self.thread = threading.current_thread()
        self.inbox = inbox
        """Shared with the call that a signal handler interrupts, so that its callbacks still run."""
        self.task: asyncio.Task[T] | None = None
        self.has_ended = False

    def start(self) -> None:
        self.task = asyncio.create_task(self._run())
        self.task.add_done_callback(self.end)

    async def _run(self) -> T:
        _CALL.set(weakref.ref(self))
        WAITING_THREAD.set(self.thread)
        return await self._function()

    def cancel(self) -> None:
        if self.task is None:
            self.end()
        else:
            self.task.cancel()

    def end(self, task: asyncio.Task[T] | None = None) -> None:
        if task is not None and not task.cancelled():
            task.exception()  # avoids asyncio's warning if the caller was interrupted
        self.has_ended = True
        self.inbox.put(None)

    def result(self) -> T:
        """The result of the call that has ended. Raises ClientClosedError if the client has ended it."""
        if self.task is None or not self.task.done() or self.task.cancelled():
            raise ClientClosedError(CLOSED)
        return self.task.result()

    def wait(self) -> None:
        while not (self.has_ended and self.inbox.empty()):
            if (job := self.inbox.get()) is not None:
                job.run()


_CALL: ContextVar[weakref.ref[_Call[Any]]] = ContextVar("kraft.sync.call")
"""Weak, because background tasks inherit the context, and must not keep the caller's objects alive."""

IN_CALLBACK = ContextVar["LoopThread | None"]("kraft.sync.in_callback", default=None)
"""The loop for which the current thread runs a callback of `in_caller`."""


def _call_back[T](loop: LoopThread, function: Callable[[T], object], argument: T) -> object:
    token = IN_CALLBACK.set(loop)
    try:
        return function(argument)
    finally:
        IN_CALLBACK.reset(token)


class LoopThread:
    """The event loop of one synchronous client.

    The loop holds `busy` except while it waits for events. A thread that holds `busy` may therefore touch the
    client's buffers, which saves a change of threads for each record.

    The client's topics, readers and transactions refer to this object. When the last of them is gone, the
    client flushes and closes in the background.
    """

    def __init__(self, runtime: ClientRuntime) -> None:
        self.runtime = runtime
        self._threads = _new_threads()
        self.busy = self._threads.busy
        self._loop = self._threads.loop
        self._workers = self._threads.workers
        self._stopping = asyncio.Event()
        self._forgotten = asyncio.Event()
        self._has_served = asyncio.Event()
        self._calls: set[_Call[Any]] = set()
        inner = copy.copy(self)  # shares all state, and does not keep this object alive
        weakref.finalize(self, inner._forget).atexit = False
        self._threads.start(inner._run)
        _RUNNING.add(inner)

    def _run(self) -> None:
        try:
            with self.busy, asyncio.Runner(loop_factory=lambda: self._loop) as runner:
                try:
                    runner.run(self._serve())
                finally:
                    self._has_served.set()
                    self._workers.stop()
        finally:
            _RUNNING.discard(self)
            for call in self._calls.copy():
                call.end()

    async def _serve(self) -> None:
        await self._stopping.wait()
        if self._forgotten.is_set():
            await self.runtime.close(failing=True)

    def _start(self, call: _Call[Any]) -> None:
        """Refuse a call that arrives while the loop shuts down: its task might never run, or never end."""
        if self._has_served.is_set():
            call.end()
        else:
            call.start()

    def _forget(self) -> None:
        """Runs in whichever thread collects garbage, and must not wait."""
        if not self.runtime.is_forked:
            self._post(self._forgotten.set)
            self._post(self._stopping.set)

    def call[**P, T](self, function: Callable[P, Awaitable[T]], /, *args: P.args, **kwargs: P.kwargs) -> T:
        """Await `function` on the loop. Ctrl-C cancels the call, and is raised after the call's clean-up."""
        if self.runtime.is_forked:
            raise ClientClosedError(FORKED)
        if asyncio._get_running_loop() is self._loop:
            raise UsageError(
                "A serializer, a token function or the on_failure callback of send_soon cannot call its own "
                "client. Use another client."
            )
        caller = self._threads.caller()
        outer = next(
            (pending_call for pending_call in self._calls.copy() if pending_call.caller is caller), None
        )
        inbox = outer.inbox if outer else self._threads.new_inbox()
        call = _Call(partial(function, *args, **kwargs), inbox, caller)
        self._calls.add(call)
        try:
            if self._post(partial(self._start, call)):
                self._block(call.wait)
        except BaseException:
            if self._post(call.cancel):
                self._block(call.wait)
            raise
        finally:
            call.has_ended = True
            self._calls.discard(call)
            call.inbox.put(None)  # this call may have taken the outer call's wake-up
        try:
            return call.result()
        except ClientClosedError:
            if (
                self.runtime.exit_hold is not None
                and threading.current_thread() is not threading.main_thread()
            ):
                raise SystemExit(SIGTERM_STATUS) from None  # ends the thread without a traceback
            raise

    def apply[**P, T](self, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
        """Run a plain function on the loop."""

        async def run() -> T:
            return function(*args, **kwargs)

        return self.call(run)

    def next_of[T](self, step: Callable[[], Awaitable[T]]) -> T:
        """Call the `__anext__` of an asynchronous iterator; raises StopIteration."""
        try:
            return self.call(step)
        except StopAsyncIteration:
            raise StopIteration from None

    def clean_up[**P](
        self, function: Callable[P, Awaitable[object]], /, *args: P.args, **kwargs: P.kwargs
    ) -> None:
        """Like `call`, but does nothing in a closed client or in a forked child."""
        with suppress(ClientClosedError, JobInterruptedError):  # the caller already has the interruption
            self.call(function, *args, **kwargs)

    def in_worker[T](self, function: Callable[[T], object]) -> Callable[[T], Awaitable[object]]:
        """Wrap a blocking function, so that it runs on a worker thread; raises UsageError."""
        if not callable(function) or inspect.iscoroutinefunction(function):
            raise UsageError(f"kraft.sync cannot call {function!r}. Pass a plain function.")
        return lambda argument: self._workers.run(function, argument)

    def in_caller[T](self, function: Callable[[T], object]) -> Callable[[T], Awaitable[object]]:
        """Wrap a blocking callback, so that it runs on the thread whose call has caused the callback."""
        self.in_worker(function)  # checks the function
        function = partial(_call_back, self, function)
        in_worker = self.in_worker(function)

        async def run(argument: T) -> object:
            call = _CALL.get(lambda: None)()
            if call is None or call.has_ended:
                return await in_worker(argument)
            call.inbox.put(job := BlockingJob(partial(function, argument)))
            return await job.result

        return run

    def close(self, *, failing: bool) -> None:
        """Close the client, and end the loop."""
        if IN_CALLBACK.get() is self:
            raise UsageError("A rebalance callback cannot close its client. Call the reader's close().")
        try:
            self.clean_up(self.runtime.close, failing=failing)
        finally:
            self.stop()

    def stop(self) -> None:
        """End the loop and its thread. Waiting calls raise ClientClosedError."""
        if not self.runtime.is_forked:
            self._post(self._stopping.set)
            self._block(self._threads.join)

    def _block(self, wait: Callable[[], None]) -> None:
        """Wait for the loop. A signal handler may have interrupted a thread that holds `busy`."""
        was_held = False
        with suppress(RuntimeError):
            self.busy.release()
            was_held = True
        try:
            wait()
        finally:
            if was_held:
                self.busy.acquire()

    def _post(self, callback: Callable[[], object]) -> bool:
        try:
            self._loop.call_soon_threadsafe(callback)
        except RuntimeError:  # the loop is closed
            return False
        return True


def _new_threads() -> ClientThreads:
    refuse_eventlet()
    if not is_under_gevent():
        return ClientThreads()
    from kraft.sync.greenlets import GreenThreads

    return GreenThreads()


_RUNNING: set[LoopThread] = set()


@atexit.register
def _close_at_exit() -> None:
    with ExitStack() as steps:
        for loop in _RUNNING.copy():
            steps.callback(loop.close, failing=True)


class LoopSource:
    """Gives a client and its topics the loop of the client's current runtime, and starts that loop."""

    def __init__(self, runtime: ClientRuntime) -> None:
        self._runtime = runtime
        self.newest: LoopThread | None = None

    def current(self) -> LoopThread:
        """The loop for a call. Only a lazy client ever gets a second loop."""
        if (loop := self.newest) is not None and loop.runtime is self._runtime.current():
            return loop
        with RENEWING:
            runtime = self._runtime.current()
            if self.newest is None or self.newest.runtime is not runtime:
                self.newest = LoopThread(runtime)
            return self.newest
