"""Runs a blocking handler under one of the asynchronous `handle` methods."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

from kraft.sdk.errors import HandlerError
from kraft.sdk.workers import JobInterruptedError
from kraft.sync.loop_thread import LoopThread


class BlockingHandling:
    """A call of `handle` whose handler runs on worker threads; raises UsageError.

    `convert` turns the asynchronous SDK's argument into the handler's argument.
    """

    def __init__[T](
        self,
        loop: LoopThread,
        handle: Callable[[Callable[[Any], object]], Awaitable[None]],
        handler: Callable[[T], object],
        convert: Callable[[Any], T] = lambda argument: argument,
    ) -> None:
        from kraft.sdk.flows.handling import check_handler

        in_worker = loop.in_worker(handler)
        check_handler(handler)
        self.exit: BaseException | None = None
        """A handler's SystemExit or KeyboardInterrupt, which has cancelled the handling."""
        self._loop = loop
        self._handle = handle
        self._call: Callable[[object], Awaitable[object]] = lambda argument: in_worker(convert(argument))

    async def run(self) -> None:
        """Handle records on the event loop."""
        await self._handle(partial(self._attempt, asyncio.current_task()))

    async def run_alone(self) -> None:
        """`run` in the background, where no thread waits that could exit. A handler's exit is a failure."""
        try:
            await self.run()
        finally:
            if self.exit is not None:
                raise HandlerError(f"The handler has raised {self.exit!r}.") from self.exit

    def wait(self) -> None:
        """Block until `run` ends, and raise a handler's exit on the calling thread."""
        try:
            self._loop.call(self.run)
        finally:
            if self.exit is not None:
                raise self.exit from None

    async def _attempt(self, owner: asyncio.Task[None] | None, argument: object) -> object:
        try:
            return await self._call(argument)
        except JobInterruptedError as error:
            if isinstance(error.__cause__, SystemExit | KeyboardInterrupt) and owner and self.exit is None:
                self.exit = error.__cause__
                owner.cancel()  # the program is ending; the record is not at fault
            raise
