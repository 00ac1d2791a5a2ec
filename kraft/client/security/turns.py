"""Runs calls that block and cannot be interrupted, such as those to a KDC, off the event loop.

An executor does not suit them: they would use up the threads for name lookups, and delay the program's exit.
"""

import asyncio
import threading
from _thread import RLock  # gevent leaves this kind of lock as it is
from collections.abc import Callable, Hashable
from contextlib import suppress
from functools import partial
from typing import Any

from kraft.system.forks import at_fork

type _Calls = dict[asyncio.Future[Any], Callable[[], Any]]


class Turns:
    """Calls with the same key share one thread, which ends when no call waits. Any event loop may call."""

    def __init__(self) -> None:
        self._forget_threads()
        at_fork(after_in_child=self._forget_threads)

    def _forget_threads(self) -> None:
        self._lock = RLock()
        self._waiting: dict[Hashable, _Calls] = {}
        """The calls of each key that has a thread."""

    async def run[T](self, key: Hashable, call: Callable[[], T]) -> T:
        """Call after the earlier calls of this key. A caller that is cancelled gives up its turn."""
        loop = asyncio.get_running_loop()
        result: asyncio.Future[T] = loop.create_future()
        with self._lock:
            if key not in self._waiting:
                _start_thread(loop, partial(self._serve, key))
            calls = self._waiting.setdefault(key, {})
            calls[result] = call
        try:
            return await result
        finally:
            with self._lock:
                calls.pop(result, None)

    def _serve(self, key: Hashable) -> None:
        while True:
            with self._lock:
                if not (calls := self._waiting[key]):
                    del self._waiting[key]
                    return
                call = calls.pop(result := next(iter(calls)))
            try:
                _report(result, result.set_result, call())
            except Exception as error:  # noqa: BLE001 - the root of a thread
                _report(result, result.set_exception, error)


def _start_thread(loop: asyncio.AbstractEventLoop, serve: Callable[[], None]) -> None:
    if getattr(loop, "under_gevent", False):  # a `Thread` would be a greenlet, and would stop the loop
        loop.run_in_executor(None, serve)
    else:
        threading.Thread(target=serve, name="kraft-turns", daemon=True).start()


def _report(result: asyncio.Future[Any], settle: Callable[[Any], None], outcome: object) -> None:
    with suppress(RuntimeError):  # the loop is closed
        result.get_loop().call_soon_threadsafe(lambda: None if result.done() else settle(outcome))
