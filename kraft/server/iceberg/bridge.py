"""Leads a socket of the writer's process to a broker.

The writer has no login, and needs none: its connections are relayed like those of the HTTP API.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from typing import Final, cast

from kafkawire.access.authorizer import TABLE_WRITER
from kraft.server.http_api.relay.dialing import Relay
from kraft.server.http_api.relay.serving import RelayedCaller
from kraft.system.sockets import connect_pair_end

_BUFFER_BYTES: Final = 64 * 1024


class _Side(asyncio.BufferedProtocol):
    """Writes all that arrives to the other side."""

    transport: asyncio.Transport | None = None
    other: _Side

    def __init__(self) -> None:
        self.on_lost: Callable[[], None] = lambda: None
        self._buffer = memoryview(bytearray(_BUFFER_BYTES))

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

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


async def bridge(relay: Relay, broker_id: int, end: socket.socket) -> None:
    """Connect one end of a socket pair to a broker. If the broker cannot be reached, the socket closes."""
    of_writer, of_broker = _Side(), _Side()
    of_writer.other, of_broker.other = of_broker, of_writer
    await connect_pair_end(lambda: of_writer, end)
    try:
        of_broker.on_lost = relay.connect(RelayedCaller(*TABLE_WRITER), of_broker, broker_id)
    except OSError:
        of_broker.connection_lost(None)
