"""Detects dead links.

Every received byte counts as a sign of life, even within a large message on a slow network. Each side sends a
pong when it has sent nothing for a while: a pong needs no reply (RFC 6455, 5.5.3). A silent peer gets a ping
instead, since nodes of the first release send nothing by themselves while they receive.

The kernel tracks the last send and receive times (TCP_INFO), so there is no cost per message. Checks fall on
multiples of their interval, so all links of a node share one wake-up.

A *resting* link leaves the watch to the kernel, whose probes find a broken network and a dead machine at no
cost to either process. Its own signs of life become rare. They remain for a peer that is paused, or behind a
proxy that answers the probes. The client asks for the rest with `REST`, if the server has offered it.
"""

import asyncio
import contextlib
import math
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple, Protocol

import aiohttp

from kraft.server.system.sending import idle_seconds, probe_when_idle

CHECKS: Final = 4
"""Checks of a link per `dead_after` period."""

REST: Final = "link.rest"
"""The notification by which a client lets its link rest from now on."""
RESTING_DEAD_AFTER: Final = 180.0
CLIENT_PROBES_AFTER: Final = 2
SERVER_PROBES_AFTER: Final = 6
"""Seconds of silence on a resting link before the kernel's first probe. Only clients report broken links."""
PROBE_PATIENCE: Final = 4
"""Probes, one a second, that must fail in a row. With 5 % packet loss, two do so once in 100 times."""


class Silence(NamedTuple):
    """Seconds since the last byte was sent, and since the last byte was received."""

    sent: float
    received: float


class Socket(Protocol):
    """The required part of a transport's socket."""

    def getsockopt(self, level: int, option: int, size: int, /) -> bytes: ...
    def setsockopt(self, level: int, option: int, value: int, /) -> None: ...


class ControlFrames(Protocol):
    """The required part of a `FramedSocket`."""

    async def ping(self) -> None: ...
    async def pong(self) -> None: ...


def silence_of(link: Socket) -> Silence:
    """A TCP connection's idle times, from the kernel. Raises OSError if it is closed."""
    # Without the times, always send. Calls, sessions and Raft notice a silent peer by their own timeouts.
    return Silence(*(idle_seconds(link.getsockopt) or (math.inf, 0.0)))


class Keepalive:
    """Checks a link periodically. Calls `dead` once, after `dead_after` seconds of silence.

    `find` returns the link's socket, or None if it is closed.
    """

    def __init__(
        self,
        find: Callable[[], Socket | None],
        frames: ControlFrames,
        dead: Callable[[], None],
        dead_after: float,
    ) -> None:
        self._find = find
        self._frames = frames
        self._dead = dead
        self._dead_after = dead_after
        self._interval = dead_after / CHECKS
        self._loop = asyncio.get_running_loop()
        self._sending: asyncio.Task[None] | None = None
        self._check_within(self._interval)

    def stop(self) -> None:
        """Stop checking."""
        self._timer.cancel()
        if self._sending is not None:
            self._sending.cancel()

    def rest(self, probe_after: int) -> None:
        """Let the link rest. The kernel probes it after `probe_after` seconds of silence."""
        self._dead_after = RESTING_DEAD_AFTER
        self._interval = RESTING_DEAD_AFTER / CHECKS
        if (found := self._find()) is not None:
            with contextlib.suppress(OSError):  # the link just closed
                probe_when_idle(found.setsockopt, probe_after, PROBE_PATIENCE)

    def _check_within(self, seconds: float) -> None:
        now = self._loop.time()
        delay = min(seconds, self._interval - now % self._interval)
        self._due = now + delay
        self._timer = self._loop.call_later(delay, self._check)

    def _check(self) -> None:
        found = self._find()
        if found is None:
            return
        try:
            silence = silence_of(found)
        except OSError:
            return  # the link just closed; its reader will notice
        # While this process was busy, a full receive buffer may have blocked the peer.
        was_busy = self._loop.time() - self._due > self._interval
        if silence.received >= self._dead_after and not was_busy:
            self._dead()
            return
        is_silent = silence.received >= self._dead_after / 2
        if (is_silent or silence.sent >= self._interval / 2) and self._sending is None:
            send = self._frames.ping if is_silent else self._frames.pong
            self._sending = self._loop.create_task(self._send(send))
        left = self._dead_after - silence.received
        self._check_within(left if left > 0 else self._interval)

    async def _send(self, send: Callable[[], Awaitable[None]]) -> None:
        try:
            with contextlib.suppress(ConnectionError, aiohttp.ClientError):  # noticed by the link's reader
                await send()
        finally:
            self._sending = None
