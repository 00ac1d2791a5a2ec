"""One proxied connection. Each direction can be open, disconnected or delayed.

TCP would retransmit, so a disconnect drops nothing: data and the close wait until the link is healed. Buffers
are bounded, because the proxy stops reading from a disconnected or full direction.
"""

import asyncio
import math
import socket
import struct
from collections import deque
from collections.abc import Callable
from typing import cast

DISCONNECTED = math.inf
MAX_QUEUED_BYTES = 1024 * 1024

CurrentDelay = Callable[[], float]
"""The current delay of a direction in seconds: 0.0 for none, DISCONNECTED for blocked."""


class Direction:
    """Forwards bytes one way: at once, after a delay, or after a disconnect is healed."""

    def __init__(self, source: End, target: End, delay: CurrentDelay) -> None:
        self._source = source
        self._target = target
        self._delay = delay
        self._queue: deque[tuple[float, bytes]] = deque()
        self._queued = 0
        self._timer: asyncio.TimerHandle | None = None
        self._ended = False
        self._target_is_full = False

    @property
    def is_over(self) -> bool:
        """True when both ends are closed: there is nothing more to do."""
        return not (self._source.is_open or self._target.is_open)

    def received(self, data: bytes) -> None:
        """Handle data from the source."""
        delay = self._delay()
        if not self._queue and delay == 0.0:
            self._target.write(data)
            return
        self._queue.append((asyncio.get_running_loop().time(), data))
        self._queued += len(data)
        self.send_due()

    def ended(self) -> None:
        """Handle the source's close: the target is closed after all data is delivered."""
        self._ended = True
        self.send_due()

    def full(self, is_full: bool) -> None:
        """Apply or release backpressure from the target."""
        self._target_is_full = is_full
        self.send_due()

    def send_due(self) -> None:
        """Send the data that is due under the current delay. Called again when the delay changes."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        loop = asyncio.get_running_loop()
        delay = self._delay()
        while self._queue and self._queue[0][0] + delay <= loop.time() and not self._target_is_full:
            _, data = self._queue.popleft()
            self._queued -= len(data)
            self._target.write(data)
        if self._queue and delay != DISCONNECTED and not self._target_is_full:
            self._timer = loop.call_at(self._queue[0][0] + delay, self.send_due)
        if self._ended and not self._queue and delay != DISCONNECTED:
            self._target.end(lost=not self._source.is_open)
        self._source.set_reading(
            delay != DISCONNECTED and not self._target_is_full and self._queued < MAX_QUEUED_BYTES
        )


class End(asyncio.Protocol):
    """One of the two sockets of a proxied connection."""

    def __init__(self) -> None:
        self.out: Direction | None = None
        self.into: Direction | None = None
        self._transport: asyncio.Transport | None = None
        self._reads = True
        self._eof_received = False
        self._eof_sent = False
        self.is_open = False
        self.early: list[bytes] = []
        """Data received before the other end connected: some event loops read once even when paused."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Called by the event loop; nothing is read before `set_reading`."""
        self._transport = cast(asyncio.Transport, transport)
        self.is_open = True
        self._reads = False
        self._transport.pause_reading()

    def data_received(self, data: bytes) -> None:
        """Called by the event loop."""
        if self.out is None:
            self.early.append(data)
        else:
            self.out.received(data)

    def pause_writing(self) -> None:
        """Called by the event loop."""
        if self.into is not None:
            self.into.full(True)

    def resume_writing(self) -> None:
        """Called by the event loop."""
        if self.into is not None:
            self.into.full(False)

    def eof_received(self) -> bool:
        """Called by the event loop; the other direction goes on."""
        self._eof_received = True
        if self.out is not None:
            self.out.ended()
        self._close_if_over()
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        """Called by the event loop; errors and clean closes are treated alike."""
        del exc
        self.is_open = False
        if self.out is not None:
            self.out.ended()

    def write(self, data: bytes) -> None:
        """Send data, unless the socket is closed."""
        if self._transport is not None and self.is_open:
            self._transport.write(data)

    def set_reading(self, wanted: bool) -> None:
        """Resume reading, or pause and let the kernel's buffers fill."""
        if self._transport is None or not self.is_open or self._eof_received or wanted == self._reads:
            return
        self._reads = wanted
        if wanted:
            self._transport.resume_reading()
        else:
            self._transport.pause_reading()

    def end(self, *, lost: bool) -> None:
        """Send EOF after all pending data; close instead if the other end is lost."""
        if self._transport is None or not self.is_open:
            return
        if lost:
            self._transport.close()
        elif not self._eof_sent:
            self._eof_sent = True
            self._transport.write_eof()
            self._close_if_over()

    def _close_if_over(self) -> None:
        if self._eof_received and self._eof_sent and self._transport is not None:
            self._transport.close()

    def abort(self) -> None:
        """Reset the connection, like a port without a listener."""
        if self._transport is not None:
            at_once = struct.pack("ii", 1, 0)
            self._transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, at_once)
            self._transport.abort()


def join(one: End, other: End, there: CurrentDelay, back: CurrentDelay) -> tuple[Direction, Direction]:
    """Forward between two open ends; `there` is the delay from `one` to `other`."""
    forth = Direction(one, other, there)
    home = Direction(other, one, back)
    one.out = forth
    other.into = forth
    other.out = home
    one.into = home
    for direction, end in ((forth, one), (home, other)):
        for data in end.early:
            direction.received(data)
        end.early.clear()
        if end.is_open:
            direction.send_due()
        else:
            direction.ended()
    return forth, home
