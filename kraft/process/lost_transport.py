"""Takes the place of a lost connection's transport, so that the connection's buffers are freed at once.

A TLS transport holds about 300 KiB. Its protocol is often part of a reference cycle: with its owner, with the
traceback of an HTTP error, or with the transport itself. The garbage collector counts objects and ignores
bytes, so it may leave such a cycle for minutes. A protocol therefore forgets its transport in
`connection_lost`.
"""

import asyncio
from typing import Final


class _LostTransport(asyncio.Transport):
    def is_closing(self) -> bool:
        return True

    def get_write_buffer_size(self) -> int:
        return 0

    def write(self, data: object) -> None:
        """Do nothing, like any closed transport."""

    def abort(self) -> None:
        """Do nothing, like any closed transport."""

    def pause_reading(self) -> None:
        """Do nothing, like any closed transport."""

    def resume_reading(self) -> None:
        """Do nothing, like any closed transport."""


LOST_TRANSPORT: Final[asyncio.Transport] = _LostTransport()
