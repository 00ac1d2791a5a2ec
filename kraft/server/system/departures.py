"""Notices that the peer has closed a socket which is not being read. Only Linux can tell."""

import asyncio
import contextlib
import select
import sys
from collections.abc import Callable
from typing import Any, Final

NOTICED_PER_PASS: Final = 64


class Departures:
    """The watched sockets of one event loop, by descriptor."""

    def __init__(self) -> None:
        self._observers: dict[int, Callable[[], None]] = {}
        self._epoll: Any = None
        """Exists while a socket is watched."""

    def watch(self, descriptor: int, on_departure: Callable[[], None]) -> None:
        """Call `on_departure` once when the peer has ended its stream, or has reset the connection."""
        if sys.platform == "linux" and descriptor not in self._observers:
            with contextlib.suppress(OSError):  # without a free descriptor, a later read finds the end
                if self._epoll is None:
                    self._epoll = select.epoll()
                    asyncio.get_running_loop().add_reader(self._epoll.fileno(), self._notify)
                self._epoll.register(descriptor, select.EPOLLRDHUP)
                self._observers[descriptor] = on_departure

    def forget(self, descriptor: int) -> None:
        """Stop watching a socket. Call this before the socket is closed."""
        if self._observers.pop(descriptor, None) is None:
            return
        with contextlib.suppress(OSError):
            self._epoll.unregister(descriptor)
        if not self._observers:
            asyncio.get_running_loop().remove_reader(self._epoll.fileno())
            self._epoll.close()
            self._epoll = None

    def _notify(self) -> None:
        for descriptor, _ in self._epoll.poll(0, NOTICED_PER_PASS):
            if (on_departure := self._observers.get(descriptor)) is not None:
                self.forget(descriptor)
                on_departure()
