"""Encrypts and decrypts between a socket's transport and a client's connection, after the handshake.

Records are decrypted straight into the connection's request buffer. The socket is read only as far as that
buffer has room, so the limits on request memory hold under TLS. OpenSSL gets the bytes in slices, never from
the socket: it handles TLS's own messages without returning, and a client could send those without end.
"""

import asyncio
import contextlib
import ssl
import threading
from collections.abc import Callable
from time import perf_counter
from typing import Any, Final

from kraft.server.stepping.scheduler import TURN

READ_SIZE: Final = 256 * 1024
"""The most bytes in one read of the socket."""
SLICE: Final = 64 * 1024
"""Bytes that OpenSSL gets at once. Its buffers never shrink, so they stay about this large."""
_RECORD_OVERHEAD: Final = 512
"""Bytes that a read may take beyond the room in the request buffer."""
_LONGEST_RECORD: Final = 16 * 1024 + _RECORD_OVERHEAD
_NOTHING: Final = memoryview(b"")


class _Scratch(threading.local):
    """The buffer into which all sockets of one event loop are read."""

    def __init__(self) -> None:
        self.view = memoryview(b"")

    def get(self) -> memoryview:
        if not self.view:
            self.view = memoryview(bytearray(READ_SIZE))
        return self.view


SCRATCH: Final = _Scratch()


class TlsEngine:
    """OpenSSL's state of one connection, and the encrypted bytes on their way in and out."""

    __slots__ = ("incoming", "outgoing", "tls")

    def __init__(self, context: ssl.SSLContext) -> None:
        self.incoming = ssl.MemoryBIO()
        self.outgoing = ssl.MemoryBIO()
        self.tls = context.wrap_bio(self.incoming, self.outgoing, server_side=True)


class TlsTransport(asyncio.BufferedProtocol, asyncio.Transport):
    """The protocol of `raw`, and the transport of `connection`. `broken` gets the error of a bad record."""

    def __init__(
        self,
        raw: asyncio.Transport,
        engine: TlsEngine,
        connection: asyncio.BufferedProtocol,
        broken: Callable[[ssl.SSLError], None],
    ) -> None:
        super().__init__()
        self._raw = raw
        self._tls = engine.tls
        self._incoming = engine.incoming
        self._outgoing = engine.outgoing
        inner: Any = getattr(engine.tls, "_sslobj", engine.tls)
        self._read: Callable[[int, memoryview], int] = inner.read
        """`SSLObject.read` without its Python wrapper, which would run for each record."""
        self._connection = connection
        self._broken = broken
        self._loop = asyncio.get_running_loop()
        self._scratch = SCRATCH.get()
        self._unfed = _NOTHING
        """Bytes from the socket that OpenSSL has not got yet."""
        self._wants_data = True
        self._reads_socket = False
        self._has_ended = False
        """Whether the client has ended its stream. Bytes may still wait here."""
        self._next_turn: asyncio.Handle | None = None

    def start(self) -> None:
        """Take over the socket, whose reading is paused. Requests may have come with the handshake."""
        self._raw.set_protocol(self)
        self._raw.set_write_buffer_limits(high=0, low=0)  # the memory budget counts each unsent byte
        self._connection.connection_made(self)
        self._deliver()

    # -- the socket's protocol --------------------------------------------------------------------

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._scratch[: len(self._room(sizehint)) + _RECORD_OVERHEAD]

    def buffer_updated(self, nbytes: int) -> None:
        self._unfed = self._scratch[:nbytes]
        try:
            self._deliver()
        finally:
            self._unfed = memoryview(bytes(self._unfed)) if self._unfed else _NOTHING

    def eof_received(self) -> bool:
        # Many clients close without TLS's closing message. Frames have sizes, so a lost end shows anyway.
        self._has_ended = True
        self._deliver()
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        if self._next_turn is not None:
            self._next_turn.cancel()
        self._wants_data = False
        # Without the reference cycle, the buffers need not wait for the garbage collector.
        connection = self._connection
        self._connection = asyncio.BufferedProtocol()
        connection.connection_lost(exc)

    def pause_writing(self) -> None:
        self._connection.pause_writing()

    def resume_writing(self) -> None:
        self._connection.resume_writing()

    # -- reading ----------------------------------------------------------------------------------

    def _room(self, sizehint: int = -1) -> memoryview:
        return self._connection.get_buffer(sizehint)  # type: ignore[return-value]

    def _has_backlog(self) -> bool:
        return bool(self._unfed or self._incoming.pending or self._tls.pending())

    def _deliver(self) -> None:
        """Pass on what has arrived, while the connection wants it and the turn lasts."""
        until = perf_counter() + TURN
        has_backlog = self._has_backlog()
        while has_backlog and self._wants_data:
            count, error = self._decrypt(self._room(), until)
            if count:
                self._connection.buffer_updated(count)
            if error is not None:
                self._broken(error)
                self.abort()
                return
            has_backlog = self._has_backlog()
            if perf_counter() > until:
                self._deliver_soon()
                break
        if self._outgoing.pending:  # the answer to a key update
            self._send()
        if self._has_ended and not has_backlog and self._wants_data and not self._connection.eof_received():
            self.close()
        self._adjust_reading()

    def _decrypt(self, room: memoryview, until: float) -> tuple[int, ssl.SSLError | None]:
        """Fill `room` as far as possible. Returns the count, and the error that has broken the stream.

        OpenSSL gets one slice even after `until`, so that every turn makes progress.
        """
        incoming = self._incoming
        read = self._read
        size = len(room)
        filled = 0
        has_fed = False
        try:
            while filled < size:
                # Feed before a record runs short, because SSLWantReadError costs as much as several records.
                if incoming.pending < _LONGEST_RECORD:
                    if self._unfed and (not has_fed or perf_counter() <= until):
                        incoming.write(self._unfed[:SLICE])
                        self._unfed = self._unfed[SLICE:]
                        has_fed = True
                    elif not incoming.pending and not self._tls.pending():
                        break
                try:
                    count = read(size - filled, room[filled:])
                except ssl.SSLWantReadError:
                    continue
                if not count:
                    self._drop_the_rest()
                    break
                filled += count
        except ssl.SSLZeroReturnError:
            self._drop_the_rest()
        except ssl.SSLError as error:
            return filled, error
        return filled, None

    def _drop_the_rest(self) -> None:
        """The client has sent TLS's closing message. Nothing after that message counts."""
        self._has_ended = True
        self._unfed = _NOTHING
        self._incoming.read()

    def _deliver_soon(self) -> None:
        if self._next_turn is None:
            self._next_turn = self._loop.call_soon(self._take_turn)

    def _take_turn(self) -> None:
        self._next_turn = None
        self._deliver()

    def _adjust_reading(self) -> None:
        """Read the socket only while nothing waits here."""
        wanted = self._wants_data and self._next_turn is None and not self._has_ended
        if wanted != self._reads_socket and not self._raw.is_closing():
            self._reads_socket = wanted
            if wanted:
                self._raw.resume_reading()
            else:
                self._raw.pause_reading()

    # -- the connection's transport ---------------------------------------------------------------

    def is_reading(self) -> bool:
        """Whether only the socket can bring the next bytes."""
        return self._reads_socket and not self._has_backlog()

    def pause_reading(self) -> None:
        self._wants_data = False
        self._adjust_reading()

    def resume_reading(self) -> None:
        self._wants_data = not self._raw.is_closing()
        if self._has_ended or self._has_backlog():
            self._deliver_soon()
        self._adjust_reading()

    def write(self, data: bytes | bytearray | memoryview[Any]) -> None:
        rest = memoryview(data)
        while rest and not self._raw.is_closing():
            try:
                rest = rest[self._tls.write(rest[:SLICE]) :]
            except ssl.SSLError:  # `_deliver` reports the bad record that has broken the stream
                self.abort()
            self._send()

    def _send(self) -> None:
        encrypted = self._outgoing.read()
        if not self._raw.is_closing():
            self._raw.write(encrypted)

    def close(self) -> None:
        self._wants_data = False
        if not self._raw.is_closing():
            with contextlib.suppress(ssl.SSLError):  # the client's own closing message is not awaited
                self._tls.unwrap()
            self._send()
            self._raw.close()

    def abort(self) -> None:
        self._wants_data = False
        self._raw.abort()

    def is_closing(self) -> bool:
        return self._raw.is_closing()

    def get_write_buffer_size(self) -> int:
        return self._raw.get_write_buffer_size()

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self._tls.context if name == "sslcontext" else self._raw.get_extra_info(name, default)
