"""Leads a socket of the writer's process to a broker.

The writer has no login, and needs none: its connections are relayed like those of the HTTP API.
"""

import asyncio
import socket
from collections.abc import Callable
from typing import Final, cast

from kraft.system.sockets import connect_pair_end

Connect = Callable[[asyncio.BufferedProtocol], Callable[[], None]]
"""`Relay.connect` for one caller and one broker."""

_BUFFER_BYTES: Final = 64 * 1024


class _Side(asyncio.BufferedProtocol):
    """Writes all that arrives to the other side."""

    transport: asyncio.Transport | None = None
    other: _Side

    def __init__(self) -> None:
        self.on_made: Callable[[], None] = lambda: None
        self.on_lost: Callable[[], None] = lambda: None
        self._buffer = memoryview(bytearray(_BUFFER_BYTES))

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.on_made()

    def get_buffer(self, _size: int) -> memoryview:
        return self._buffer

    def buffer_updated(self, size: int) -> None:
        if (outlet := self._outlet()) is not None:
            outlet.write(bytes(self._buffer[:size]))

    def pause_writing(self) -> None:
        if (outlet := self._outlet()) is not None:
            outlet.pause_reading()

    def resume_writing(self) -> None:
        if (outlet := self._outlet()) is not None:
            outlet.resume_reading()

    def connection_lost(self, _error: Exception | None) -> None:
        self.on_lost()
        if (outlet := self._outlet()) is not None:
            outlet.abort()

    def _outlet(self) -> asyncio.Transport | None:
        transport = self.other.transport
        return None if transport is None or transport.is_closing() else transport


async def bridge(end: socket.socket, connect: Connect) -> None:
    """Connect one end of a socket pair to a broker. If the broker cannot be reached, the socket closes."""
    of_writer = _Side()
    of_broker = _Side()
    of_writer.other = of_broker
    of_broker.other = of_writer

    def connect_broker() -> None:
        try:
            of_broker.on_lost = connect(of_broker)
        except OSError:
            of_broker.connection_lost(None)

    # The writer's first request may already wait in the socket, and the loop may read that request before
    # this coroutine goes on. So the broker's side is connected together with the writer's side.
    of_writer.on_made = connect_broker
    await connect_pair_end(lambda: of_writer, end)
