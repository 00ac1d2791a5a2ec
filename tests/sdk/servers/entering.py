"""Keeps a server running across tests, which each have their own event loop."""

import asyncio
import contextlib
import os
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import msgspec
import pytest

SERVERS_VARIABLE = "JAVA_TEST_SERVERS"
"""Names the folder of servers that `python -m tests.sdk.servers` has started."""


def shared[T](
    name: str,
    kind: type[T],
    start: Callable[[Path], contextlib.AbstractAsyncContextManager[T]],
    folders: pytest.TempPathFactory,
) -> Iterator[T]:
    """Yield the description of a server that already runs, or start the server for this session."""
    directory = os.environ.get(SERVERS_VARIABLE)
    if directory and (description := Path(directory, f"{name}.json")).exists():
        yield msgspec.json.decode(description.read_bytes(), type=kind)
    else:
        with entered(start(folders.mktemp(name))) as server:
            yield server


@contextlib.contextmanager
def entered[T](server: contextlib.AbstractAsyncContextManager[T]) -> Iterator[T]:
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
