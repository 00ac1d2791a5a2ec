"""Runs the loads of cold reads in threads (see `logstore.segments.loads`).

Each log directory has its own threads. A slow disk thus delays neither another disk's readers nor any sync.
"""

import asyncio
import os
from collections.abc import Callable
from functools import cache, partial
from typing import Final
from weakref import WeakKeyDictionary

from kraft.server.stepping.log_waits import until_ready
from kraft.server.stepping.read_threads import ReadThreads
from kraft.server.system.threads import give_way
from logstore.busy import Busy
from logstore.disk.memory_share import scaled
from logstore.segments.loads import DiskLoad, Load
from logstore.steps import RemoteLoad

THREADS_PER_DISK: Final = 2
"""One thread verifies while the other waits. More threads take the cores and the GIL from the event loop."""
KEPT_FOR: Final = 1.0
"""Seconds for which the result of a load waits for its readers."""
MAX_KEPT_BYTES: Final = 64 << 20
"""Limit of the memory that a process's finished loads take. The newest load may exceed the limit."""

_kept: WeakKeyDictionary[DiskLoad, int] = WeakKeyDictionary()


@cache
def _threads(log_directory: str) -> ReadThreads:
    return ReadThreads(THREADS_PER_DISK, f"read {log_directory}", give_way)


def log_directory_of(load: DiskLoad) -> str:
    """The entry of `log.dirs` from which a load reads."""
    return os.path.dirname(os.path.dirname(load.path))


def in_read_thread(load: DiskLoad) -> asyncio.Future[None]:
    """Run a load that is a step of `Loads.in_steps`."""
    work = asyncio.get_running_loop().run_in_executor(_threads(log_directory_of(load)), load)
    work.add_done_callback(partial(_call_all, load.notify_observers()))
    return work


def _call_all(calls: list[Callable[[], None]], _: asyncio.Future[None]) -> None:
    for call in calls:
        call()


def start_load(load: Load, waiter: Callable[[], None]) -> None:
    """Run a load, unless an equal load is running. Then call `waiter`, which must not raise."""
    if isinstance(load, RemoteLoad):
        load.join(waiter)
    elif load.join(waiter):  # true for the first waiter
        in_read_thread(load).add_done_callback(partial(_finish, load))


async def loaded(load: Load) -> None:
    """As `start_load`, for a coroutine."""
    is_over = asyncio.Event()
    start_load(load, is_over.set)
    try:
        await is_over.wait()
    finally:
        if isinstance(load, RemoteLoad):
            load.leave(is_over.set)


async def when_at_hand[T](attempt: Callable[[], T | Load | Busy]) -> T:
    """Repeat an attempt after each of its loads, and whenever its log is busy.

    The attempt must check that its log is still in use.
    """
    result = attempt()
    while isinstance(result, Load | Busy):
        await (until_ready(result) if isinstance(result, Busy) else loaded(result))
        result = attempt()
    return result


def _finish(load: DiskLoad, work: asyncio.Future[None]) -> None:
    work.get_loop().call_later(KEPT_FOR, _discard, load)
    load.finish()
    if load.kept_bytes:
        while _kept and sum(_kept.values()) + load.kept_bytes > scaled(MAX_KEPT_BYTES):
            oldest = next(iter(_kept))
            _discard(oldest)
        _kept[load] = load.kept_bytes
    work.result()  # a bug goes to the event loop's handler


def _discard(load: DiskLoad) -> None:
    _kept.pop(load, None)
    load.discard()
