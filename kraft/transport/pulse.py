"""Signs of life on a link.

Every byte that arrives is one, also in the middle of a large message on a slow wire. Each side sends a ping
when it has sent nothing for a while, so that the other side hears from it even while it only receives. The
kernel knows when the last byte came and went (TCP_INFO): no message costs anything.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import socket
from collections.abc import Callable, Coroutine
from struct import Struct
from typing import Any, Final, NamedTuple, Protocol

import aiohttp

LOOKS: Final = 4
"""Looks at a link in the time after which silence means death."""

_TCP_INFO: Final = Struct("<44xI4xI")


class Silence(NamedTuple):
    """Seconds since the last byte was sent, and since the last one came."""

    sent: float
    received: float


class Socket(Protocol):
    """What is needed of a transport's socket."""

    def getsockopt(self, level: int, option: int, size: int, /) -> bytes: ...


def silence_of(link: Socket) -> Silence:
    """What the kernel knows of a TCP connection; OSError when it is closed."""
    if not hasattr(socket, "TCP_INFO"):
        # macOS: always ping. Calls, sessions and Raft notice a silent peer by their own timeouts.
        return Silence(sent=math.inf, received=0.0)
    info = link.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
    sent, received = _TCP_INFO.unpack(info)
    return Silence(sent / 1000, received / 1000)


class Pulse:
    """Looks at one link from time to time. `dead` is called once, after `dead_after` seconds of silence.

    `find` returns the link's socket, or None when it is closed; `ping` sends a ping.
    """

    def __init__(
        self,
        find: Callable[[], Socket | None],
        ping: Callable[[], Coroutine[Any, Any, None]],
        dead: Callable[[], None],
        dead_after: float,
    ) -> None:
        self._find = find
        self._ping = ping
        self._dead = dead
        self._dead_after = dead_after
        self._interval = dead_after / LOOKS
        self._loop = asyncio.get_running_loop()
        self._pinging: asyncio.Task[None] | None = None
        self._look_later(self._interval)

    def stop(self) -> None:
        """Look no more."""
        self._timer.cancel()
        if self._pinging is not None:
            self._pinging.cancel()

    def _look_later(self, delay: float) -> None:
        self._due = self._loop.time() + delay
        self._timer = self._loop.call_later(delay, self._look)

    def _look(self) -> None:
        found = self._find()
        if found is None:
            return
        try:
            silence = silence_of(found)
        except OSError:
            return  # closed in this moment, which its reader will notice
        # A busy process may have left no room for what the peer sent. That is no silence of the peer.
        was_busy = self._loop.time() - self._due > self._interval
        if silence.received >= self._dead_after and not was_busy:
            self._dead()
            return
        if silence.sent >= self._interval / 2 and self._pinging is None:
            self._pinging = self._loop.create_task(self._send_ping())
        left = self._dead_after - silence.received
        self._look_later(min(self._interval, left) if left > 0 else self._interval)

    async def _send_ping(self) -> None:
        try:
            with contextlib.suppress(ConnectionError, aiohttp.ClientError):  # noticed by the link's reader
                await self._ping()
        finally:
            self._pinging = None
