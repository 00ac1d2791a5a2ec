"""An event loop that behaves alike on all systems, and the waits that no loop on Windows offers.

Windows' default loop cannot watch a socket. Its selector loop can, but watches only sockets, at most 512, and
handles no signals. `EventLoop` adds more sockets and signals, and threads read the pipes.
"""

import asyncio
import os
import sys
import threading
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from io import BufferedIOBase
from typing import Any

from kraft.system import IS_LINUX


async def _in_daemon_thread[T](work: Callable[[], T]) -> T:
    """A blocked read cannot be cancelled, and must not delay the exit."""
    result: Future[T] = Future()
    result.set_running_or_notify_cancel()

    def run_work() -> None:
        try:
            result.set_result(work())
        except Exception as error:  # noqa: BLE001 - the root of the thread; the waiter gets the error
            result.set_exception(error)

    threading.Thread(target=run_work, name="reading", daemon=True).start()
    return await asyncio.wrap_future(result)


async def _read_in_thread(stream: BufferedIOBase, most: int) -> bytes:
    """The next bytes of a pipe or a terminal; empty at the end."""
    raw = getattr(stream, "raw", None)
    if raw is None:
        await asyncio.sleep(0)
        return stream.read1(most)
    # A thread that waits inside the buffered stream would hold its lock, and abort the exit.
    return await _in_daemon_thread(lambda: bytes(raw.read(most)))


if sys.platform == "win32":
    from kraft.system.windows_loop import WindowsLoop

    EventLoop = WindowsLoop

    read_available = _read_in_thread

    async def read_line(descriptor: int, most: int) -> bytes:
        """Read a pipe up to its first newline or its end, then close the pipe."""

        def read() -> bytes:
            with open(descriptor, "rb") as pipe:
                return pipe.readline(most)

        return await _in_daemon_thread(read)

    async def with_subprocesses[T](work: Coroutine[Any, Any, T]) -> T:
        """Await work that uses asyncio's subprocesses, and limits its own time."""
        return await _in_daemon_thread(lambda: run(work, asyncio.ProactorEventLoop))

else:
    EventLoop = asyncio.SelectorEventLoop

    async def _until_readable(descriptor: int) -> None:
        loop = asyncio.get_running_loop()
        ready = asyncio.Event()
        loop.add_reader(descriptor, ready.set)
        try:
            await ready.wait()
        finally:
            loop.remove_reader(descriptor)

    async def read_available(stream: BufferedIOBase, most: int) -> bytes:
        """The next bytes of a pipe or a terminal; empty at the end."""
        if not IS_LINUX:  # the kqueue of macOS does not report the end of a named pipe
            return await _read_in_thread(stream, most)
        try:
            await _until_readable(stream.fileno())
        except OSError, NotImplementedError:  # memory and /dev/null cannot be watched, and never block
            await asyncio.sleep(0)
        return stream.read1(most)

    async def read_line(descriptor: int, most: int) -> bytes:
        """Read a pipe up to its first newline or its end, then close the pipe."""
        received = b""
        try:
            while b"\n" not in received and len(received) < most:
                await _until_readable(descriptor)
                if not (data := os.read(descriptor, most)):
                    break
                received += data
        finally:
            os.close(descriptor)
        return received

    async def with_subprocesses[T](work: Coroutine[Any, Any, T]) -> T:
        """Await work that uses asyncio's subprocesses, and limits its own time."""
        return await work


def run[T](work: Coroutine[Any, Any, T], new_loop: Callable[[], asyncio.AbstractEventLoop] = EventLoop) -> T:
    """Like `asyncio.run`, on an `EventLoop`."""
    with asyncio.Runner(loop_factory=new_loop) as runner:
        return runner.run(work)
