"""Keeps a client's connections for reuse, one for each address and purpose."""

import asyncio
from collections.abc import Awaitable, Callable, Collection

from kraft.client.connections import Connection

_MIN_IDLE = 1.0
"""Seconds that a new connection has for its first request, however small `max_idle` is."""

LONGEST_SETUP = 30.0
"""Seconds up to which a setup timeout doubles: Kafka's `socket.connection.setup.timeout.max.ms`."""

_PoolKey = tuple[str, int, str]
"""A broker's host and port, and the connection's purpose."""


class ConnectionPool:
    """The connections of one `ClusterClient`."""

    def __init__(self) -> None:
        self._connections: dict[_PoolKey, Connection] = {}
        self.opening: dict[_PoolKey, asyncio.Task[Connection]] = {}
        """The tasks that are still connecting, for the owner to await or cancel."""
        self._expired_timeouts: dict[tuple[str, int], float] = {}
        """The timeout that has ended the latest attempt, for each address where an attempt ended so."""

    async def open(
        self, address: tuple[str, int], timeout: float, connect: Callable[[float], Awaitable[Connection]]
    ) -> Connection:
        """Call `connect` with the seconds that a slow broker gets beyond `timeout`.

        As in Kafka, each timeout doubles the time of the address's next attempt. But while another broker
        serves, no request should wait longer for a broker that may be paused.
        """
        allowed = timeout
        if self.count() == self.count(address):
            allowed = max(timeout, min(2 * self._expired_timeouts.get(address, 0.0), LONGEST_SETUP))
        self._expired_timeouts.pop(address, None)
        try:
            return await connect(allowed - timeout)
        except TimeoutError:
            self._expired_timeouts[address] = allowed
            raise

    def count(self, address: tuple[str, int] | None = None) -> int:
        """The number of open connections, to one address or to all."""
        connections = list(self._connections.items())
        return sum(connection.is_open for key, connection in connections if address in (None, key[:2]))

    def descriptors(self) -> list[int]:
        """The file descriptors of the open connections."""
        return [
            connection.descriptor for connection in self._connections.values() if connection.descriptor >= 0
        ]

    def has_answered_since(self, since: float) -> bool:
        """Whether an open connection has had a response since that time of the event loop."""
        return any(
            connection.is_open and connection.answered_at > since for connection in self._connections.values()
        )

    def reusable(self, key: _PoolKey, max_idle: float) -> Connection | None:
        """The open connection, or None. A connection that was idle beyond a positive `max_idle` is closed."""
        connection = self._connections.get(key)
        if connection is None or not connection.is_open:
            return None
        if max_idle > 0 and connection.idle_time > max(max_idle, _MIN_IDLE):
            connection.close()
            return None
        return connection

    def add(self, key: _PoolKey, opening: asyncio.Task[Connection]) -> None:
        """Keep the connection of `opening` once that task succeeds."""
        self.opening[key] = opening
        opening.add_done_callback(lambda task: self._opened(key, task))

    def _opened(self, key: _PoolKey, task: asyncio.Task[Connection]) -> None:
        del self.opening[key]
        if not task.cancelled() and task.exception() is None:
            self._connections[key] = task.result()

    def close_purpose(self, purpose: str) -> None:
        """Close the connections of a purpose, and cancel its attempts to connect."""
        for key in [key for key in self._connections if key[2] == purpose]:
            self._connections.pop(key).close()
        for key in [key for key in self.opening if key[2] == purpose]:
            self.opening[key].cancel()

    def close_connections(self) -> Collection[Connection]:
        """Close and return all established connections."""
        closed = self._connections.values()
        self._connections = {}
        for connection in closed:
            connection.close()
        return closed
