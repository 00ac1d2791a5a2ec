"""Serves an aiohttp application within one budget for all strangers. Every HTTP port is an `HttpPort`.

A stranger is a connection that has not proved to be a node. No request's body is ever decompressed.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final, NamedTuple, cast

from aiohttp import StreamReader, web
from aiohttp.http import HttpProcessingError
from aiohttp.typedefs import Handler

from kraft.process.line_budget import LineBudget
from kraft.process.lost_transport import LOST_TRANSPORT

MAX_HEADER_BYTES: Final = 128 * 1024
"""Limit of a URL, and of one header. Fits the largest OAuth token, and the console's longest cursor."""
STRANGERS_BYTES: Final = 32 * 1024 * 1024
"""Limit of the unanswered requests of all strangers. The connection with the most bytes gives way."""
MAX_LINES: Final = 2048
"""Limit of the lines in one stranger's unanswered requests. Each header and chunk costs the parser a call."""
ADMISSION_SECONDS: Final = 10.0
"""Time in which a request whose body has more lines must be `admitted`."""
SILENT_SECONDS: Final = 5.0
_KEEPALIVE_SECONDS: Final = 60.0


class HttpPort:
    """Call `start`, then give each socket the protocol from `accept`.

    `most_strangers` gives the limit of their connections, beyond which the oldest gives way. A connection
    must send its first request within `silent_seconds`. With `cancels`, a caller's leaving ends its request.
    """

    def __init__(
        self,
        app: web.Application,
        most_strangers: Callable[[], int],
        *,
        silent_seconds: float = SILENT_SECONDS,
        shutdown_seconds: float = 1.0,
        cancels: bool = False,
    ) -> None:
        app.middlewares.insert(0, _accounting)
        self._runner = web.AppRunner(
            app, handle_signals=False, shutdown_timeout=shutdown_seconds, handler_cancellation=cancels
        )
        self._strangers = _Strangers(most_strangers, silent_seconds)
        self._log = _ServerLog()

    async def start(self) -> None:
        """Start the application."""
        await self._runner.setup()

    def accept(self) -> asyncio.Protocol:
        """The protocol of a new connection."""
        assert self._runner.server is not None, "the port has started"
        return _Connection(self._runner.server, self._strangers, self._log)

    async def close(self) -> None:
        """End the application and all connections."""
        if self._runner.server is not None:
            transports = [connection.transport for connection in self._runner.server.connections]
            await self._runner.cleanup()
            for transport in filter(None, transports):
                transport.abort()  # a caller that does not read would keep its connection


def trust(request: web.Request) -> None:
    """Take the request's connection out of the strangers' budget."""
    cast("_Connection", request.protocol).leave_strangers()


@contextmanager
def admitted(request: web.Request, *, cancels: bool) -> Iterator[None]:
    """Spare a request that its handler limits: its body does not count, and no newer stranger displaces it.

    With `cancels`, the caller's leaving cancels the handler.
    """
    if request.transport is None:
        raise ConnectionResetError
    connection = cast("_Connection", request.protocol)
    connection.admit(_Admission(request.content, asyncio.current_task() if cancels else None))
    try:
        yield
    finally:
        connection.end_admission()


class _Admission(NamedTuple):
    body: StreamReader
    handler: asyncio.Task[Any] | None


@web.middleware
async def _accounting(request: web.Request, handler: Handler) -> web.StreamResponse:
    connection = cast("_Connection", request.protocol)
    connection.end_silence()
    try:
        return await handler(request)
    finally:
        connection.answered()


class _Strangers:
    """The strangers of one port."""

    def __init__(self, most: Callable[[], int], silent_seconds: float) -> None:
        self.silent_seconds = silent_seconds
        self.unanswered: dict[_Connection, int] = {}
        """The bytes of each stranger since its last response, oldest connection first."""
        self.admitted: dict[_Connection, _Admission] = {}
        self._most = most
        self._bytes = 0

    def add(self, connection: _Connection) -> None:
        while len(self.unanswered) - len(self.admitted) >= max(1, self._most()):
            next(other for other in self.unanswered if other not in self.admitted).drop()
        self.unanswered[connection] = 0

    def set(self, connection: _Connection, size: int) -> None:
        self._bytes += size - self.unanswered[connection]
        self.unanswered[connection] = size
        while self._bytes > STRANGERS_BYTES:
            max(self.unanswered, key=self.unanswered.__getitem__).drop()

    def remove(self, connection: _Connection) -> None:
        self._bytes -= self.unanswered.pop(connection, 0)
        if (admission := self.admitted.pop(connection, None)) and admission.handler:
            admission.handler.cancel()


class _Connection(web.RequestHandler):
    """aiohttp's protocol, which parses only what the budget allows."""

    def __init__(self, server: web.Server, strangers: _Strangers, log: _ServerLog) -> None:
        super().__init__(
            server,
            loop=asyncio.get_running_loop(),
            logger=cast("logging.Logger", log),
            access_log=cast("logging.Logger", None),
            keepalive_timeout=_KEEPALIVE_SECONDS,
            lingering_time=min(1.0, strangers.silent_seconds),
            max_line_size=MAX_HEADER_BYTES,
            max_field_size=MAX_HEADER_BYTES,
            auto_decompress=False,
        )
        self._strangers = strangers
        self._lines = 0
        self._is_dropped = False
        self._has_head = False
        self._parked = bytearray()
        """A body beyond MAX_LINES, which waits unparsed for the admission of its request."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._socket = cast("asyncio.Transport", transport)
        self._silence = asyncio.get_running_loop().call_later(self._strangers.silent_seconds, self.drop)
        self._strangers.add(self)
        super().connection_made(transport)

    def connection_lost(self, exc: BaseException | None) -> None:
        self.leave_strangers()
        super().connection_lost(exc)
        self._socket = LOST_TRANSPORT

    def data_received(self, data: bytes) -> None:
        admission = self._strangers.admitted.get(self)
        size = self._strangers.unanswered.get(self)
        # aiohttp passes no data to resume its paused parser.
        if data and size is not None and (admission is None or admission.body.is_eof()):
            self._strangers.set(self, size + len(data))
            if not self._has_head:
                head, blank_line, data = data.partition(b"\r\n\r\n")
                self._parse_counted(head + blank_line)
                self._has_head = bool(blank_line)
            if data:
                self._parse_counted(data)
        elif not self._is_dropped:
            super().data_received(data)

    def _parse_counted(self, data: bytes) -> None:
        self._lines += data.count(b"\r\n")
        if self._is_dropped:
            return
        if self._lines <= MAX_LINES:
            super().data_received(data)
        elif not self._has_head:
            self.drop()
        else:
            if not self._parked:
                self._silence.cancel()
                self._silence = asyncio.get_running_loop().call_later(ADMISSION_SECONDS, self.drop)
            self._parked += data
            self._socket.pause_reading()

    def admit(self, admission: _Admission) -> None:
        if self in self._strangers.unanswered:
            self._strangers.admitted[self] = admission
            self._strangers.set(self, 0)
        if self._parked and not self._is_dropped:
            parked = self._parked
            self._parked = bytearray()
            self._silence.cancel()
            self._socket.resume_reading()
            self.data_received(bytes(parked))

    def end_admission(self) -> None:
        if self._strangers.admitted.pop(self, None):  # a connection in use gives way last
            self._strangers.unanswered[self] = self._strangers.unanswered.pop(self)

    def pause_reading(self) -> None:
        """Pause the socket, but not the parser, which would only help against compressed bodies.

        In aiohttp 3.14, a body never ends if the parser was paused at the body's last piece.
        """
        self._reading_paused = True
        if not self._socket.is_closing():
            self._socket.pause_reading()

    def end_silence(self) -> None:
        if not self._parked:
            self._silence.cancel()

    def answered(self) -> None:
        if self in self._strangers.unanswered and not self._parked:
            self._lines = 0
            self._has_head = False
            self._strangers.set(self, 0)

    def leave_strangers(self) -> None:
        self._silence.cancel()
        self._strangers.remove(self)

    def drop(self) -> None:
        self._is_dropped = True
        self.leave_strangers()
        self._socket.abort()


class _ServerLog(logging.LoggerAdapter):  # type: ignore[type-arg]
    """aiohttp's log. The parser's errors are limited, and lose their text, which may quote credentials."""

    def __init__(self) -> None:
        super().__init__(logging.getLogger("aiohttp.server"))
        self._budget = LineBudget()

    def log(self, level: int, msg: object, *args: object, **kwargs: Any) -> None:
        error = kwargs.get("exc_info")
        if not isinstance(error, HttpProcessingError):
            super().log(level, msg, *args, **kwargs)
        elif self._budget.take(time.monotonic(), "", (type(error), *map(str, args))) is not None:
            super().log(level, f"{msg}: {type(error).__name__}", *args)
