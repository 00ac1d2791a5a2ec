"""Notifies the event loop when a child process exits: by a pidfd (Linux 5.3), or else from a thread."""

import asyncio
import contextlib
import os
import sys
import threading
from typing import Protocol


class ChildProcess(Protocol):
    """The part of `subprocess.Popen` that supervisors use."""

    pid: int
    returncode: int | None

    def kill(self) -> None: ...
    def wait(self) -> int: ...


def watch_exit(child: ChildProcess) -> asyncio.Future[int]:
    """A future of the child's exit status."""
    loop = asyncio.get_running_loop()
    ended: asyncio.Future[int] = loop.create_future()

    def reap() -> None:
        status = child.wait()
        if not ended.done():
            ended.set_result(status)

    def wait_in_thread() -> None:
        child.wait()
        with contextlib.suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(reap)

    def readable() -> None:
        loop.remove_reader(descriptor)
        os.close(descriptor)
        reap()

    descriptor = _open_pidfd(child.pid)
    if descriptor < 0:
        threading.Thread(target=wait_in_thread, name="child-exit", daemon=True).start()
    else:
        loop.add_reader(descriptor, readable)
    return ended


def _open_pidfd(pid: int) -> int:
    if sys.platform == "linux":
        with contextlib.suppress(AttributeError, OSError):
            return os.pidfd_open(pid)
    return -1
