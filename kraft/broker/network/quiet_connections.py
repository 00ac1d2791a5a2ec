"""Reads heartbeat-only connections together, twenty to fifty times a second.

A lone heartbeat wakes a sleeping loop with cold caches, and costs four times as much as in a burst. A
thousand members send 333 heartbeats a second, and their latency does not matter. Such connections therefore
move from the event loop to one `epoll` set, which is polled periodically. Any other request moves a
connection back. With few quiet connections the polling does not pay off.
"""

from __future__ import annotations

import asyncio
import select
from collections.abc import Callable
from typing import Final, NamedTuple, Protocol

INTERVAL: Final = 0.02
"""Seconds between polls, and thus the longest delay of a request on a quiet connection."""
SLOW_INTERVAL: Final = 0.05
SLOW_AFTER: Final = 50
"""Polls after which SLOW_INTERVAL replaces INTERVAL, until a connection sends another request or closes."""
POLL_THRESHOLD: Final = 200
"""Number of quiet connections from which polling starts.

So many connections send about 70 heartbeats a second at Kafka's default interval of three seconds.
"""
_READS_PER_PASS: Final = 64
"""Connections that are read in one pass of the event loop."""


class QuietConnection(Protocol):
    """The methods that polling needs of a connection."""

    def fileno(self) -> int:
        """The socket's descriptor, constant while the connection is quiet; -1 without a socket."""

    def pause_reading(self) -> None: ...
    def resume_reading(self) -> None: ...

    def read_now(self) -> None:
        """Read the bytes that have arrived."""


class _PollSet(NamedTuple):
    """The polled connections by descriptor, and their `epoll` set."""

    poll: select.epoll
    by_descriptor: dict[int, QuietConnection]


class QuietConnections:
    """Polls the quiet connections once there are at least `threshold`."""

    def __init__(self, threshold: int = POLL_THRESHOLD) -> None:
        self._threshold = threshold
        self._quiet: dict[QuietConnection, int] = {}
        """The descriptor of each quiet connection."""
        self._polled: _PollSet | None = None
        self._cancel_poll: Callable[[], None] | None = None
        self._quiet_polls = 0

    @property
    def interval(self) -> float:
        """Seconds between polls."""
        return INTERVAL if self._quiet_polls < SLOW_AFTER else SLOW_INTERVAL

    @property
    def is_polling(self) -> bool:
        """Whether the quiet connections are being polled."""
        return self._polled is not None

    def join(self, connection: QuietConnection) -> None:
        """Add a connection that has become quiet."""
        descriptor = connection.fileno()
        if descriptor < 0:
            return
        self._quiet[connection] = descriptor
        if self._polled is not None:
            self._register(self._polled, connection, descriptor)
        elif len(self._quiet) >= self._threshold:
            self._begin()

    def leave(self, connection: QuietConnection) -> None:
        """Remove an active or closed connection, if it had joined."""
        descriptor = self._quiet.pop(connection, -1)
        if self._polled is not None and descriptor >= 0:
            self._quiet_polls = 0
            self._unregister(self._polled, connection, descriptor)
            if len(self._quiet) < self._threshold // 2:
                self._end(self._polled)

    def _begin(self) -> None:
        if not hasattr(select, "epoll"):
            return  # macOS: the event loop keeps watching every connection
        try:
            poll = select.epoll()
        except OSError:
            return  # out of descriptors: the next quiet connection retries
        self._polled = _PollSet(poll, {})
        for connection, descriptor in self._quiet.items():
            self._register(self._polled, connection, descriptor)
        self._schedule_poll(INTERVAL)

    def _end(self, polled: _PollSet) -> None:
        self._polled = None
        for connection, descriptor in self._quiet.items():
            self._unregister(polled, connection, descriptor)
        polled.poll.close()
        if self._cancel_poll is not None:
            self._cancel_poll()

    @staticmethod
    def _register(polled: _PollSet, connection: QuietConnection, descriptor: int) -> None:
        connection.pause_reading()
        polled.by_descriptor[descriptor] = connection
        polled.poll.register(descriptor, select.EPOLLIN)

    @staticmethod
    def _unregister(polled: _PollSet, connection: QuietConnection, descriptor: int) -> None:
        polled.poll.unregister(descriptor)
        del polled.by_descriptor[descriptor]
        connection.resume_reading()

    def _schedule_poll(self, delay: float) -> None:
        self._cancel_poll = asyncio.get_running_loop().call_later(delay, self._poll).cancel

    def _poll(self) -> None:
        self._cancel_poll = None
        if self._polled is None:
            return
        poll, by_descriptor = self._polled
        self._quiet_polls += 1
        found = poll.poll(0, _READS_PER_PASS)
        for descriptor, _ in found:
            # Handling one connection may close another, or end the polling.
            connection = by_descriptor.get(descriptor)
            if connection is not None:
                connection.read_now()
        if self.is_polling:
            self._schedule_poll(0 if len(found) == _READS_PER_PASS else self.interval)

    def close(self) -> None:
        """Stop polling."""
        if self._polled is not None:
            self._end(self._polled)
