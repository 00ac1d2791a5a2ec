"""The `EventLoop` of `kraft.system.loops` on Windows."""

import sys

assert sys.platform == "win32"

import asyncio
import select
import selectors
import signal
from collections.abc import Callable, Collection
from typing import Any, Final

from kraft.system.waits import SIGNAL_DELAY

_MOST_SOCKETS: Final = 512
"""The limit of one call of `select`."""
_POLL_SECONDS: Final = 0.002


class _Selector(selectors.SelectSelector):
    """Returns in time for the handlers of signals, and takes any number of sockets."""

    def _select(
        self, readers: Collection[int], writers: Collection[int], _: object, timeout: float | None = None
    ) -> tuple[list[int], list[int], list[int]]:
        reading = list(readers)
        writing = list(writers)
        starts = range(0, max(len(reading), len(writing)), _MOST_SOCKETS)
        longest = SIGNAL_DELAY if len(starts) == 1 else _POLL_SECONDS
        wait = longest if timeout is None else min(timeout, longest)
        readable: list[int] = []
        writable: list[int] = []
        for start in reversed(starts):  # only the last call may wait
            group = slice(start, start + _MOST_SOCKETS)
            seconds = 0 if start or readable or writable else wait
            ready = select.select(reading[group], writing[group], writing[group], seconds)
            readable += ready[0]
            writable += ready[1] + ready[2]  # a failed connect counts as an exceptional condition
        return readable, writable, []


class WindowsLoop(asyncio.SelectorEventLoop):
    """A selector loop with handlers for signals."""

    def __init__(self) -> None:
        self._earlier_handlers: dict[int, Any] = {}
        super().__init__(_Selector())

    def add_signal_handler(self, sig: int, callback: Callable[..., object], *args: Any) -> None:  # type: ignore[override]
        earlier = signal.signal(sig, lambda *_: self.call_soon_threadsafe(callback, *args))
        self._earlier_handlers.setdefault(sig, earlier)
        if sig == signal.SIGTERM:
            from kraft.system.windows_processes import accept_stop_requests

            accept_stop_requests()

    def remove_signal_handler(self, sig: int) -> bool:
        if sig not in self._earlier_handlers:
            return False
        signal.signal(sig, self._earlier_handlers.pop(sig))
        return True

    def close(self) -> None:
        for number in tuple(self._earlier_handlers):
            self.remove_signal_handler(number)
        super().close()
