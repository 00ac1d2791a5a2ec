"""Tells a caller that has refused a certificate from a caller that has stopped waiting.

Both close their connection in the middle of the TLS handshake, often without an alert. A refusal comes at
once. The time counts from the arrival of the caller's hello, which a busy node may read much later.
"""

import asyncio
import contextlib
from typing import Final

from kraft.server.transport.keepalive import Socket, silence_of

SLOW_SECONDS: Final = 1.0
TOO_SLOW: Final = "One of the two machines, or the network, may be overloaded."


class HandshakeTimer:
    """Make the timer when the first bytes of the caller's hello are there."""

    def __init__(self, connection: Socket) -> None:
        self._hello_at = asyncio.get_running_loop().time()
        with contextlib.suppress(OSError):
            self._hello_at -= silence_of(connection).received

    @property
    def is_slow(self) -> bool:
        """Whether the caller may have left because of its own timeout."""
        return asyncio.get_running_loop().time() - self._hello_at >= SLOW_SECONDS
