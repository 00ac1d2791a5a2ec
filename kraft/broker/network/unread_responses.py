"""Bounds the memory of responses that clients do not read.

Records stay in their files, but other responses, such as a large cluster's metadata, wait in memory. Above
UNREAD_AT_MOST bytes in total, clients that hardly read are disconnected, the largest backlog first.
"""

from __future__ import annotations

import asyncio
from typing import Final, Protocol

UNREAD_AT_MOST: Final = 256 * 1024 * 1024
"""Bytes of all connections."""
INTERVAL: Final = 1.0
"""Seconds between checks."""
READ_AT_LEAST: Final = 64 * 1024
"""Bytes that a client has to read in an INTERVAL while memory is short."""


class SlowClient(Protocol):
    """A client with unread responses."""

    @property
    def unread(self) -> int:
        """Bytes that wait in memory."""

    def abort(self) -> None: ...


class UnreadResponses:
    """Tracks the clients with unread responses. `at_most` is in bytes."""

    def __init__(self, at_most: int = UNREAD_AT_MOST) -> None:
        self._at_most = at_most
        self._unread: dict[SlowClient, int] = {}
        """Each client's unread bytes at the last check."""
        self._next_look: asyncio.TimerHandle | None = None

    def begin(self, reader: SlowClient) -> None:
        """Track a client whose response could not be sent at once."""
        self._unread[reader] = 2**63
        if self._next_look is None:
            self._look_later()

    def end(self, reader: SlowClient) -> None:
        """Stop tracking a client that has read everything or disconnected."""
        self._unread.pop(reader, None)

    def _look_later(self) -> None:
        self._next_look = asyncio.get_running_loop().call_later(INTERVAL, self.look)

    def look(self) -> None:
        """Disconnect clients that do not read, if too much waits."""
        self._next_look = None
        before = self._unread
        self._unread = {reader: reader.unread for reader in before}
        excess = sum(self._unread.values()) - self._at_most
        if excess > 0:
            for reader, unread in sorted(self._unread.items(), key=lambda item: item[1], reverse=True):
                if excess > 0 and before[reader] - unread < READ_AT_LEAST:
                    excess -= unread
                    reader.abort()
        if self._unread:
            self._look_later()
