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
CALM_INTERVAL: Final = 0.05
CALM_AFTER: Final = 50
"""Polls after which CALM_INTERVAL replaces INTERVAL, until a connection sends another request or closes."""
WORTH_WHILE: Final = 200
"""Number of quiet connections from which polling starts: about 70 heartbeats a second at Kafka's default
interval of three seconds."""
_AT_ONCE: Final = 64
"""Connections that are read in one pass of the event loop."""


class QuietConnection(Protocol):
    """The methods that polling needs of a connection."""

    def fileno(self) -> int:
        """The socket's descriptor, constant while the connection is quiet; -1 without a socket."""

    def pause_reading(self) -> None: ...
    def resume_reading(self) -> None: ...

    def read_now(self) -> None:
        """Read the bytes that have arrived."""


class _Gathered(NamedTuple):
    """The polled connections by descriptor, and their `epoll` set."""

    poll: select.epoll
    by_descriptor: dict[int, QuietConnection]


class QuietConnections:
    """Polls the quiet connections once there are at least `worth_while`."""

    def __init__(self, worth_while: int = WORTH_WHILE) -> None:
        self._worth_while = worth_while
        self._quiet: dict[QuietConnection, int] = {}
        """The descriptor of each quiet connection."""
        self._gathered: _Gathered | None = None
        self._next_look: Callable[[], None] | None = None
        self._calm_polls = 0

    @property
    def interval(self) -> float:
        """Seconds between polls."""
        return INTERVAL if self._calm_polls < CALM_AFTER else CALM_INTERVAL

    @property
    def gathering(self) -> bool:
        """Whether the quiet connections are being polled."""
        return self._gathered is not None

    def join(self, connection: QuietConnection) -> None:
        """Add a connection that has become quiet."""
        descriptor = connection.fileno()
        if descriptor < 0:
            return
        self._quiet[connection] = descriptor
        if self._gathered is not None:
            self._take(self._gathered, connection, descriptor)
        elif len(self._quiet) >= self._worth_while:
            self._begin()

    def leave(self, connection: QuietConnection) -> None:
        """Remove an active or closed connection, if it had joined."""
        descriptor = self._quiet.pop(connection, -1)
        if self._gathered is not None and descriptor >= 0:
            self._calm_polls = 0
            self._give_back(self._gathered, connection, descriptor)
            if len(self._quiet) < self._worth_while // 2:
                self._end(self._gathered)

    def _begin(self) -> None:
        if not hasattr(select, "epoll"):
            return  # macOS: the event loop keeps watching every connection
        try:
            poll = select.epoll()
        except OSError:
            return  # out of descriptors: the next quiet connection retries
        self._gathered = _Gathered(poll, {})
        for connection, descriptor in self._quiet.items():
            self._take(self._gathered, connection, descriptor)
        self._look_in(INTERVAL)

    def _end(self, gathered: _Gathered) -> None:
        self._gathered = None
        for connection, descriptor in self._quiet.items():
            self._give_back(gathered, connection, descriptor)
        gathered.poll.close()
        if self._next_look is not None:
            self._next_look()

    @staticmethod
    def _take(gathered: _Gathered, connection: QuietConnection, descriptor: int) -> None:
        connection.pause_reading()
        gathered.by_descriptor[descriptor] = connection
        gathered.poll.register(descriptor, select.EPOLLIN)

    @staticmethod
    def _give_back(gathered: _Gathered, connection: QuietConnection, descriptor: int) -> None:
        gathered.poll.unregister(descriptor)
        del gathered.by_descriptor[descriptor]
        connection.resume_reading()

    def _look_in(self, delay: float) -> None:
        self._next_look = asyncio.get_running_loop().call_later(delay, self._look).cancel

    def _look(self) -> None:
        self._next_look = None
        if self._gathered is None:
            return
        poll, by_descriptor = self._gathered
        self._calm_polls += 1
        found = poll.poll(0, _AT_ONCE)
        for descriptor, _ in found:
            # Handling one connection may close another, or end the polling.
            connection = by_descriptor.get(descriptor)
            if connection is not None:
                connection.read_now()
        if self.gathering:
            self._look_in(0 if len(found) == _AT_ONCE else self.interval)

    def close(self) -> None:
        """Stop polling."""
        if self._gathered is not None:
            self._end(self._gathered)
