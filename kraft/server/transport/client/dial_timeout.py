"""Limits the dials of one link, so that a dead peer is dialled often and a slow peer is reached.

The TCP connection always has `dead_after` seconds: the kernel accepts for a slow process too, and a new dial
finds a returning machine sooner than TCP's retransmissions. Each later step of the handshake has a limit of
its own. That limit doubles whenever a step exceeds it, as Kafka's `socket.connection.setup.timeout.ms` does.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Final

MOST_GROWTH: Final = 10
"""The longest limit of a step, as a multiple of the first limit."""


class DialTimeout:
    """`seconds` is the limit that applies now, or that has ended the latest dial."""

    def __init__(self, dead_after: float) -> None:
        self._dead_after = dead_after
        self._step_seconds = dead_after
        self._timeout: asyncio.Timeout | None = None
        self._is_connected = False
        self.seconds = dead_after

    @contextlib.asynccontextmanager
    async def dialling(self) -> AsyncIterator[None]:
        """Limit one dial. Raises TimeoutError."""
        self.seconds = self._dead_after
        self._is_connected = False
        next_step_seconds = self._dead_after
        try:
            async with asyncio.timeout(self.seconds) as self._timeout:
                yield
        except TimeoutError:
            if self._is_connected:
                next_step_seconds = min(2 * self._step_seconds, MOST_GROWTH * self._dead_after)
            raise
        finally:
            self._timeout = None
            self._step_seconds = next_step_seconds

    def progressed(self) -> None:
        """Note that the TCP connection is open, or that the peer has responded."""
        if self._timeout is not None and not self._timeout.expired():
            self.seconds = self._step_seconds
            self._is_connected = True
            self._timeout.reschedule(asyncio.get_running_loop().time() + self.seconds)
