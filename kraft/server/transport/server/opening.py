"""Holds an established connection until its first byte shows which protocol the caller speaks."""

import asyncio
from typing import cast

from kraft.process.lost_transport import LOST_TRANSPORT


class Opening(asyncio.BufferedProtocol):
    """Reads one byte, and then nothing until `hand_over`. Under TLS, that byte is the first decrypted one."""

    def __init__(self) -> None:
        self.transport = LOST_TRANSPORT
        """The connection, until it is lost or handed over."""
        self._buffer = bytearray(1)
        self._first = b""
        self._decided = asyncio.Event()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - asyncio calls it so
        self.transport = LOST_TRANSPORT
        self._decided.set()

    def get_buffer(self, sizehint: int) -> bytearray:  # noqa: ARG002 - asyncio calls it so
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        self._first = bytes(self._buffer[:nbytes])
        self.transport.pause_reading()
        self._decided.set()

    @property
    def is_open(self) -> bool:
        return not self.transport.is_closing()

    async def first_byte(self) -> bytes:
        """Wait for the first byte. Empty if the caller has left."""
        await self._decided.wait()
        return self._first if self.is_open else b""

    def hand_over(self, protocol: asyncio.BaseProtocol) -> None:
        """Give the open connection to `protocol`, which receives the first byte too."""
        self.transport.set_protocol(protocol)
        protocol.connection_made(self.transport)
        self.transport.resume_reading()
        self.transport = LOST_TRANSPORT  # uvloop's TLS transport still refers to this protocol
        if isinstance(protocol, asyncio.BufferedProtocol):
            memoryview(protocol.get_buffer(1))[:1] = self._first
            protocol.buffer_updated(1)
        else:
            cast("asyncio.Protocol", protocol).data_received(self._first)
