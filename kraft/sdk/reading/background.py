"""`handle_in_background`: runs `handle` in a task, reports its death, and stops it gracefully."""

import asyncio
import inspect
import logging
import math
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from typing import Protocol, Self

from kafkawire.errors import KafkaError
from kraft.client.retries import RESTARTS, Backoff
from kraft.sdk.errors import UnknownTopicError, UsageError
from kraft.sdk.health import Vitals
from kraft.sdk.runtime import ClientRuntime

_log = logging.getLogger(__name__)

_inside: ContextVar[object] = ContextVar("background handler", default=None)
"""The background handler to which the running code belongs. Such code must not wait for the handler's end."""


class HandledFeed(Protocol):
    """The feed of a reader or a queue."""

    is_driven: bool

    @property
    def topic_names(self) -> tuple[str, ...]: ...
    @property
    def is_new(self) -> bool: ...
    async def close(self, *, failing: bool) -> None: ...


class AsyncBackgroundHandler:
    """A running handler, from `handle_in_background` of a reader, a processor or a queue.

    Entering the block raises the errors of opening the reader. With a lazy client, the block begins at once,
    and the handler waits for the brokers. Leaving the block is `close`. Without a block, the handler runs
    until `close`, or until the client closes.
    """

    def __init__(
        self,
        runtime: ClientRuntime,
        feed: HandledFeed,
        open_reader: Callable[[], Awaitable[object]],
        handle: Callable[[], Awaitable[None]],
        close_reader: Callable[[], Awaitable[None]],
        on_failure: Callable[[Exception], object] | None,
    ) -> None:
        runtime.check()
        if on_failure is not None and not callable(on_failure):
            raise UsageError(f"on_failure={on_failure!r} is wrong. Pass a function that takes an exception.")
        self._runtime = runtime
        self._feed = feed
        self._close_reader = close_reader
        self._on_failure = on_failure
        self._error: Exception | None = None
        self._is_raised = False
        self._is_awaited = False
        """Whether the start of a block waits, and will raise a failure itself."""
        self._is_closing = False
        self._started = asyncio.Event()
        self._task = asyncio.create_task(self._run(open_reader, handle), name="kraft-background-handler")
        self._task.add_done_callback(lambda _: self._started.set())
        runtime.on_close(self._stop, early=True)

    def __repr__(self) -> str:
        if self.is_running:
            state = "running"
        elif self._error is None:
            state = "closed"
        else:
            state = f"died: {self._error}"
        return f"<{self._name}, {state}>"

    @property
    def _name(self) -> str:
        return f"handler of {', '.join(self._feed.topic_names) or 'a pattern'}"

    @property
    def is_running(self) -> bool:
        """Whether the handler has neither died nor been closed. Also true while it waits for brokers."""
        return self._error is None and not self._task.done()

    @property
    def error(self) -> Exception | None:
        """The exception of which the handler has died, such as HandlerError."""
        return self._error

    async def __aenter__(self) -> Self:
        self._is_awaited = True
        try:
            await (asyncio.sleep(0) if self._runtime.is_lazy else self._started.wait())
        except asyncio.CancelledError:
            await self._cancel()
            raise
        finally:
            self._is_awaited = False
        if self._error is not None:
            await self.close()
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if isinstance(error, asyncio.CancelledError):
            await self._cancel()
        await self._stop()
        if error is None:
            self._raise_once()

    async def wait(self) -> None:
        """Wait until the handler ends, and raise its `error`. Cancelling the wait leaves the handler on."""
        await asyncio.wait([self._task])
        self._is_raised = False
        self._raise_once()

    async def close(self) -> None:
        """Let the started records finish, commit, and close the reader. Raises `error`, unless `wait` has."""
        await self._stop()
        self._raise_once()

    def _raise_once(self) -> None:
        if self._error is not None and not self._is_raised:
            self._is_raised = True
            raise self._error

    async def _stop(self) -> None:
        self._is_closing = True
        try:
            if self.is_running and self._feed.is_driven:
                await self._close_reader()
            elif self.is_running:
                self._task.cancel()
            if _inside.get() is not self:
                await asyncio.wait([self._task])
        except asyncio.CancelledError:
            await self._cancel()
            raise
        self._runtime.forget(self._stop)
        self._runtime.part(Vitals).problems.pop(self, None)
        if not self._feed.is_driven and not self._feed.is_new:
            await self._feed.close(failing=True)

    async def _cancel(self) -> None:
        self._is_closing = True
        if _inside.get() is not self:
            self._task.cancel()
            await asyncio.wait([self._task])

    async def _run(
        self, open_reader: Callable[[], Awaitable[object]], handle: Callable[[], Awaitable[None]]
    ) -> None:
        _inside.set(self)
        try:
            await self._open(open_reader)
            self._started.set()  # `handle` checks its arguments before the block wakes
            await handle()
        except Exception as error:  # noqa: BLE001 - the root of the task: the failure is reported and kept
            self._error = error
            if not self._is_awaited:
                await self._report(error)

    async def _open(self, open_reader: Callable[[], Awaitable[object]]) -> None:
        """Retry through an outage: without a limit for a lazy client, and else for the request timeout."""
        backoff = Backoff(RESTARTS)
        clock = asyncio.get_running_loop().time
        limit = math.inf if self._runtime.is_lazy else self._runtime.cluster.options.request_timeout
        deadline = clock() + limit
        while self._feed.is_new:
            try:
                await open_reader()
            except KafkaError as error:
                is_outage = error.code.retriable and not isinstance(error, UnknownTopicError)
                if not is_outage or not self._feed.is_new or clock() >= deadline:
                    raise
                await backoff.pause(until=deadline)

    async def _report(self, error: Exception) -> None:
        if self._is_closing:
            _log.warning("the %s has not closed cleanly: %s", self._name, error)
            return
        self._runtime.part(Vitals).problems[self] = f"the {self._name} has died: {error}"
        _log.error("the %s has died, and reads no more records", self._name, exc_info=error)
        try:
            if self._on_failure is not None and inspect.isawaitable(running := self._on_failure(error)):
                await running
        except Exception:  # noqa: BLE001 - a user's function may raise anything
            _log.exception("on_failure of the %s has raised an exception", self._name)


BackgroundHandler = AsyncBackgroundHandler
