"""Keeps a server running across tests, which each have their own event loop."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import TypeVar

T = TypeVar("T")


@contextlib.contextmanager
def entered(server: contextlib.AbstractAsyncContextManager[T]) -> Iterator[T]:
    """Enter `server` on an event loop in another thread."""
    ready: Future[T] = Future()
    finished: Future[None] = Future()

    async def run() -> None:
        async with server as value:
            ready.set_result(value)
            await asyncio.wrap_future(finished)

    with ThreadPoolExecutor(1) as thread:
        running = thread.submit(asyncio.run, run())
        running.add_done_callback(lambda _: ready.done() or ready.set_exception(running.exception()))
        try:
            yield ready.result()
        finally:
            finished.set_result(None)
        running.result()
