"""Bounds the memory of responses that clients do not read.

Records stay in their files, but other responses, such as a large cluster's metadata, wait in memory. While
the budget has no room for them, no further large responses are begun (see `WorkingMemory`), and clients that
hardly read are disconnected, the largest backlog first.

Every response counts, whatever its API and size, once a full socket or an earlier response holds it back.
"""

import asyncio
from typing import Final, Protocol

from kraft.server.broker.network.memory_budget import MemoryAccount

LARGE_BACKLOG: Final = 64 * 1024
"""Bytes from which a response, or a connection's backlog, is large."""
INTERVAL: Final = 1.0
"""Seconds between checks."""
MIN_READ_BYTES: Final = 64 * 1024
"""Bytes that a client has to read in an INTERVAL while memory is short."""


class SlowClient(Protocol):
    """A client with unread responses."""

    @property
    def unread(self) -> int:
        """Bytes that wait in memory."""

    @property
    def position(self) -> int:
        """Grows by the bytes that the client reads."""

    @property
    def is_blocked(self) -> bool:
        """Whether the responses wait for the client, and not only for an earlier response."""

    def abort(self) -> None: ...


class UnreadResponses:
    """Tracks the clients with unread responses."""

    def __init__(self, account: MemoryAccount) -> None:
        self._account = account
        self._unread: dict[SlowClient, int] = {}
        self._at_last_check: dict[SlowClient, int] = {}
        self._next_check: asyncio.TimerHandle | None = None

    def count(self, reader: SlowClient) -> bool:
        """Count a client's present backlog. Returns False if there is none."""
        if not (unread := reader.unread):
            self.end(reader)
            return False
        before = self._unread.get(reader, 0)
        self._unread[reader] = unread
        self._account.add(unread - before)
        if self._next_check is None and (unread >= LARGE_BACKLOG or reader.is_blocked):
            self._schedule_check()
        return True

    def end(self, reader: SlowClient) -> None:
        """Stop tracking a client that has read everything or disconnected."""
        if reader in self._unread:
            self._at_last_check.pop(reader, None)
            self._account.add(-self._unread.pop(reader))

    def _schedule_check(self) -> None:
        self._next_check = asyncio.get_running_loop().call_later(INTERVAL, self.disconnect_stalled)

    def disconnect_stalled(self) -> None:
        """Disconnect clients that do not read, until the unread responses have room."""
        for reader in tuple(self._unread):
            self.count(reader)
        before = self._at_last_check
        self._at_last_check = {client: client.position for client in self._unread}
        for reader in sorted(self._unread, key=self._unread.__getitem__, reverse=True):
            is_stalled = reader in before and self._is_stalled(reader, reader.position - before[reader])
            if is_stalled and not self._account.has_room():
                self.end(reader)
                reader.abort()
        self._next_check = None
        if self._unread:
            self._schedule_check()

    def _is_stalled(self, reader: SlowClient, read: int) -> bool:
        """A small backlog is no reason to read quickly, so only a client that reads nothing is to blame."""
        if self._unread[reader] >= LARGE_BACKLOG:
            return read < MIN_READ_BYTES
        return reader.is_blocked and not read
