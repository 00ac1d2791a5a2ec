"""Plain frames on a link's connection, in place of the WebSocket's frames.

    frame = size (4 bytes, big-endian) · one message of `messages`

An empty frame is a sign of life. The server offers frames in step 2 of the handshake, and the client accepts
them in step 3. Both sides then take the upgraded connection from aiohttp. TLS stays below the frames.

The client sends first. Until then the server is silent, because the client's aiohttp may still be reading.
"""

import asyncio
from collections.abc import Callable
from struct import Struct
from typing import Final, cast

from kafkawire.aliases import Buffer
from kraft.process.lost_transport import LOST_TRANSPORT
from kraft.server.transport.errors import ProtocolError

BUFFER_SIZE: Final = 16 * 1024
"""Bytes of a link's receive buffer. A larger message is received into a buffer of its own."""
UNCOPIED_FROM: Final = 256 * 1024
"""Bytes from which a second write costs less than a copy of a message's last piece."""

_SIZE: Final = Struct(">I")
_EMPTY_FRAME: Final = _SIZE.pack(0)


class FramedSocket(asyncio.BufferedProtocol):
    """Reads and writes the frames of one link. It is the link's `Outbox`.

    `max_frame` limits a received message. Posting with more than `max_queued` bytes unsent calls `overflow`,
    which must close the link.
    """

    def __init__(
        self, transport: asyncio.Transport, max_frame: int, max_queued: int, overflow: Callable[[], None]
    ) -> None:
        self._transport = transport
        self._max_frame = max_frame
        self._max_queued = max_queued
        self._overflow = overflow
        self._view = memoryview(bytearray(BUFFER_SIZE))
        self._large: memoryview | None = None
        """The buffer of a large message that has partly arrived."""
        self._filled = 0
        self._may_ping = False
        self._is_closed = False
        self._failure: Exception | None = None
        self._ended = asyncio.Event()
        self._has_room = asyncio.Event()
        self._has_room.set()
        self.is_full = False

    def start(self, received: Callable[[Buffer], None], *, sends_first: bool) -> None:
        """Take over the connection. `received` gets each message, and may keep it."""
        transport = self._transport
        if transport.is_closing():
            self._end(None)
            return
        self._received = received
        self._former = transport.get_protocol()
        transport.pause_reading()  # uvloop chooses how to read when reading starts
        transport.set_protocol(self)
        transport.resume_reading()
        if sends_first:
            self._may_ping = True
            transport.write(_EMPTY_FRAME)

    async def ended(self) -> None:
        """Return when the connection is lost. Raises ProtocolError, or the exception of `received`."""
        await self._ended.wait()
        if self._failure is not None:
            raise self._failure

    @property
    def has_ended(self) -> bool:
        """Whether the connection is lost. `ended` returns only in a later pass of the event loop."""
        return self._ended.is_set()

    def _end(self, failure: Exception | None) -> None:
        if not self._ended.is_set():
            self._failure = failure
            self._ended.set()
            self.close()

    # -- receiving --------------------------------------------------------------------------------

    def get_buffer(self, sizehint: int) -> memoryview:  # noqa: ARG002 - asyncio calls it so
        view = self._view if self._large is None else self._large
        return view[self._filled :] if self._filled else view

    def buffer_updated(self, nbytes: int) -> None:
        end = self._filled + nbytes
        self._filled = 0
        self._may_ping = True
        large = self._large
        try:
            if large is None:
                self._take_frames(end)
            elif end < len(large):
                self._filled = end
            else:
                self._large = None
                if not self._is_closed:
                    self._received(cast("bytearray", large.obj))
        except Exception as error:  # noqa: BLE001 - `ended` raises it
            self._end(error)

    def _take_frames(self, end: int) -> None:
        """Deliver the whole frames before `end`, and keep the beginning of the next frame."""
        view = self._view
        start = 0
        while end - start >= _SIZE.size:
            if self._is_closed:
                return
            (size,) = _SIZE.unpack_from(view, start)
            if size > self._max_frame:
                raise ProtocolError(f"a frame of {size} bytes where {self._max_frame} are allowed")
            first = start + _SIZE.size
            if first + size > end:
                if _SIZE.size + size <= BUFFER_SIZE:
                    break
                self._large = memoryview(bytearray(size))
                self._filled = end - first
                self._large[: self._filled] = view[first:end]
                return
            start = first + size
            if size:
                self._received(view[first:start].tobytes())
        if start < end:
            self._filled = end - start
            view[: self._filled] = view[start:end]

    def eof_received(self) -> bool:
        self._end(None)  # `connection_lost` would wait for a peer that does not read
        return False

    def connection_lost(self, exc: Exception | None) -> None:
        self._end(None)
        self._transport = LOST_TRANSPORT
        self._former.connection_lost(exc)  # aiohttp still counts the connection as its own

    # -- sending ----------------------------------------------------------------------------------

    def post(self, *pieces: bytes) -> bool:
        """See `Outbox`."""
        transport = self._transport
        if self._is_closed or transport.is_closing():
            return False
        if self.is_full and transport.get_write_buffer_size() > self._max_queued:
            self.close()
            self._overflow()
            return False
        size = sum(map(len, pieces))
        if size < UNCOPIED_FROM or len(pieces[-1]) < UNCOPIED_FROM:
            transport.write(b"".join((_SIZE.pack(size), *pieces)))
        else:  # `writelines` ignores the buffer's limits in some versions of asyncio
            transport.write(b"".join((_SIZE.pack(size), *pieces[:-1])))
            if not transport.is_closing():
                transport.write(pieces[-1])
        return True

    async def drained(self) -> None:
        """See `Outbox`."""
        while self.is_full:
            await self._has_room.wait()

    def close(self) -> None:
        """See `Outbox`. No further message is delivered either."""
        self._is_closed = True
        self.resume_writing()

    def pause_writing(self) -> None:
        if not self._is_closed:
            self.is_full = True
            self._has_room.clear()

    def resume_writing(self) -> None:
        self.is_full = False
        self._has_room.set()

    async def pong(self) -> None:
        """Send a sign of life."""
        if self._may_ping:
            self.post()

    async def ping(self) -> None:
        """As `pong`: a peer that knows frames sends its signs of life unasked."""
        await self.pong()
