"""One event loop per simulated process, all driven by one `Simulator` in virtual time.

Tasks and futures are asyncio's own; this module only schedules them. A killed process never runs again, not
even its `finally` blocks. A paused process defers its callbacks.
"""

import asyncio
import contextlib
from asyncio import events
from collections import deque
from collections.abc import Callable, Iterator
from contextvars import Context
from enum import Enum, auto
from heapq import heappop, heappush
from typing import Any, cast

Executor = Callable[[Callable[[], Any], Callable[[Any, BaseException | None], None]], None]
"""Runs work off the loop, then reports its result or exception."""


class DeadlockError(Exception):
    """All tasks are blocked and no timer is pending."""


class _NumberedFuture(asyncio.Future[Any]):
    """A future whose order in a set does not depend on its memory address."""

    number: int

    def __hash__(self) -> int:
        return self.number


class _NumberedTask(asyncio.Task[Any]):
    """See `_NumberedFuture`."""

    number: int

    def __hash__(self) -> int:
        return self.number


class Life(Enum):
    """The state of a process."""

    RUNNING = auto()
    BUSY = auto()
    """Running work that blocks the loop."""
    PAUSED = auto()
    DEAD = auto()


class Call:
    """A scheduled callback, like `asyncio.Handle`."""

    __slots__ = ("_args", "_callback", "_context", "_loop", "_when", "cancelled_")

    def __init__(
        self,
        loop: ProcessLoop,
        callback: Callable[..., object],
        args: tuple[Any, ...],
        context: Context | None,
        when: float = 0.0,
    ) -> None:
        self._loop = loop
        self._callback = callback
        self._args = args
        self._context = context
        self._when = when
        self.cancelled_ = False

    def cancel(self) -> None:
        """See `asyncio.Handle`."""
        self.cancelled_ = True

    def cancelled(self) -> bool:
        """See `asyncio.Handle`."""
        return self.cancelled_

    def when(self) -> float:
        """See `asyncio.TimerHandle`."""
        return self._when


class Simulator:
    """Virtual time and all scheduled events. `time` and `call_at` implement `Scheduler`."""

    def __init__(self, start: float = 1000.0) -> None:
        self.began = start
        self.now = start
        self.ready: deque[Call] = deque()
        self.futures_created = 0
        """Number of futures and tasks created."""
        self.callbacks_run = 0
        """Number of callbacks run."""
        self.dead: list[ProcessLoop] = []
        """Dead loops, kept because collecting them would run their `finally` blocks in another process."""
        self._timers: list[tuple[float, int, Call]] = []
        self._order = 0
        self.host = ProcessLoop(self, "simulator")
        """The simulation's own loop, which is never killed."""
        self.checks: list[Callable[[], None]] = []
        """Checks to run after the current callback. An exception from a check ends `run`."""

    def time(self) -> float:
        """The virtual time in seconds."""
        return self.now

    def call_at(self, when: float, callback: Callable[..., object], *args: Any) -> Call:
        """Call back at `when`, whatever happens to the processes."""
        return self.timer(self.host, when, callback, args, None)

    def timer(
        self,
        loop: ProcessLoop,
        when: float,
        callback: Callable[..., object],
        args: tuple[Any, ...],
        context: Context | None,
    ) -> Call:
        """Call back on `loop` at `when`, or now if that has passed."""
        order = self._order + 1
        self._order = order
        when = max(when, self.now)
        call = Call(loop, callback, args, context, when)
        heappush(self._timers, (when, order, call))
        return call

    def skip(self, seconds: float) -> None:
        """Let all clocks jump ahead at no cost. Each timer keeps the time that it has left."""
        self.now += seconds
        for _, _, call in self._timers:
            call._when += seconds
        self._timers[:] = sorted((call._when, order, call) for _, order, call in self._timers)

    def run(self, until: float, done: Callable[[], bool] | None = None) -> bool:
        """Run until virtual time `until`, or until `done` is true after a callback.

        Returns whether `done` ended the run. Exceptions raised outside tasks propagate.
        """
        ready = self.ready
        timers = self._timers
        checks = self.checks
        alive = Life.RUNNING
        running: ProcessLoop | None = None
        try:
            while True:
                while ready:
                    call = ready.popleft()
                    if call.cancelled_:
                        continue
                    loop = call._loop
                    if loop.life is not alive:
                        loop.defer(call)
                        continue
                    if loop is not running:
                        events._set_running_loop(loop._self)
                        running = loop
                    self.callbacks_run += 1
                    context = call._context
                    if context is None:
                        call._callback(*call._args)
                    else:
                        context.run(call._callback, *call._args)
                    if checks:
                        for check in checks:
                            check()
                        checks.clear()
                if done is not None and done():
                    return True
                if not timers or timers[0][0] > until:
                    if not timers and done is not None:
                        raise DeadlockError("every process waits, and no timer is set")
                    self.now = max(self.now, until)
                    return False
                now = timers[0][0]
                self.now = now
                while timers and timers[0][0] <= now:
                    call = heappop(timers)[2]
                    if not call.cancelled_:
                        ready.append(call)
        finally:
            events._set_running_loop(None)


class ProcessLoop:
    """The event loop of a simulated process.

    Implements the `asyncio.AbstractEventLoop` methods that nodes and clients use, without sockets, signals or
    threads.
    """

    virtual_time = True

    @contextlib.contextmanager
    def as_running(self) -> Iterator[None]:
        """Let a judge call the process's objects between two runs. Such a call may start a task."""
        events._set_running_loop(self._self)
        try:
            yield
        finally:
            events._set_running_loop(None)

    """Tells the client to start no thread."""

    def __init__(self, simulator: Simulator, name: str, executor: Executor | None = None) -> None:
        self.simulator = simulator
        self.name = name
        self.life = Life.RUNNING
        self.on_error: Callable[[BaseException], None] = _raise
        self._executor = executor
        self._self = cast(asyncio.AbstractEventLoop, self)
        self._deferred: list[Call] = []
        self._tasks: list[asyncio.Task[Any]] = []
        """All pending tasks, and some finished tasks."""
        self._tasks_limit = 64
        self.remains: list[asyncio.Task[Any]] = []
        """Unfinished tasks of a killed process, kept so that their `finally` blocks never run."""

    # -- life -------------------------------------------------------------------------------------

    def pause(self) -> None:
        """SIGSTOP."""
        if self.life is not Life.DEAD:
            self.life = Life.PAUSED

    def work(self, seconds: float) -> None:
        """Make the current callback block this loop for `seconds`."""
        if self.life is Life.RUNNING:
            self.life = Life.BUSY
            self.simulator.call_at(self.simulator.now + seconds, self._worked)

    def _worked(self) -> None:
        if self.life is Life.BUSY:
            self._run_deferred()

    def resume(self) -> None:
        """SIGCONT: run all deferred callbacks."""
        if self.life is Life.PAUSED:
            self._run_deferred()

    def _run_deferred(self) -> None:
        self.life = Life.RUNNING
        self.simulator.ready.extend(self._deferred)
        self._deferred.clear()

    def kill(self) -> None:
        """SIGKILL."""
        self.life = Life.DEAD
        self._deferred.clear()
        self.remains = self._tasks
        self.simulator.dead.append(self)

    def pending(self) -> list[object]:
        """The tasks and timers that have yet to run."""
        timers = (call for _, _, call in self.simulator._timers if call._loop is self and not call.cancelled_)
        return [*(task for task in self._tasks if not task.done()), *timers]

    def defer(self, call: Call) -> None:
        """Defer a call until the process runs again."""
        if self.life is not Life.DEAD:
            self._deferred.append(call)

    # -- asyncio ----------------------------------------------------------------------------------

    def time(self) -> float:
        return self.simulator.now

    def call_soon(self, callback: Callable[..., object], *args: Any, context: Context | None = None) -> Call:
        call = Call(self, callback, args, context)
        self.simulator.ready.append(call)
        return call

    def call_soon_threadsafe(
        self, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Call:
        return self.call_soon(callback, *args, context=context)

    def call_later(
        self, delay: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Call:
        return self.simulator.timer(self, self.simulator.now + delay, callback, args, context)

    def call_at(
        self, when: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Call:
        return self.simulator.timer(self, when, callback, args, context)

    def create_future(self) -> asyncio.Future[Any]:
        simulator = self.simulator
        future = _NumberedFuture(loop=self._self)
        future.number = simulator.futures_created + 1
        simulator.futures_created = future.number
        return future

    def create_task(
        self, coro: Any, *, name: str | None = None, context: Context | None = None
    ) -> asyncio.Task[Any]:
        task = _NumberedTask.__new__(_NumberedTask)
        # Set the number first: initialising a task adds it to asyncio's set of all tasks.
        task.number = self.simulator.futures_created + 1
        self.simulator.futures_created = task.number
        task.__init__(coro, loop=self._self, name=name or "", context=context)  # type: ignore[misc]
        if len(self._tasks) >= self._tasks_limit:
            self._tasks = [known_task for known_task in self._tasks if not known_task.done()]
            self._tasks_limit = 2 * len(self._tasks) + 64
        self._tasks.append(task)
        return task

    def run_in_executor(
        self,
        executor: object,  # noqa: ARG002 - all threads of a process wait for the same disk
        func: Callable[..., Any],
        *args: Any,
    ) -> asyncio.Future[Any]:
        assert self._executor is not None, "this process has no executor"
        future = self.create_future()

        def finished(result: Any, error: BaseException | None) -> None:
            if future.cancelled():
                return
            if error is not None:
                future.set_exception(error)
            else:
                future.set_result(result)

        self._executor(lambda: func(*args), finished)
        return future

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        if self.life is not Life.DEAD and (error := context.get("exception")) is not None:
            self.on_error(error)

    def get_debug(self) -> bool:
        return False

    def is_running(self) -> bool:
        return self.life is Life.RUNNING

    def is_closed(self) -> bool:
        return False


def current_process() -> ProcessLoop:
    """The loop of the process that runs at this moment."""
    return cast(ProcessLoop, asyncio.get_running_loop())


def _raise(error: BaseException) -> None:
    raise error
