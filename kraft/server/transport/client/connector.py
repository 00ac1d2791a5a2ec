"""The TCP connections of one session, which can be aborted as well as closed."""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any

import aiohttp
from aiohttp.client_proto import ResponseHandler
from aiohttp.connector import Connection as TcpConnection

from kraft.server.transport.security import LinkTls


def _make_protocol(make: Callable[[], ResponseHandler], connected: Callable[[], None]) -> ResponseHandler:
    connected()
    return make()


class AbortableConnector(aiohttp.TCPConnector):
    """aiohttp's connector, with `abort`.

    Closing a connection waits for buffered writes. If the peer has stopped reading, only an abort ends the
    connection. `connected` is called for each new TCP connection.
    """

    def __init__(
        self,
        tls: LinkTls | None = None,
        *,
        to_itself: bool = False,
        connected: Callable[[], None] = lambda: None,
        **options: Any,
    ) -> None:
        super().__init__(**options)
        # aiohttp makes the protocol between TCP's handshake and that of TLS, where it offers no trace.
        self._factory = partial(_make_protocol, self._factory, connected)
        self._tls = tls
        self._to_itself = to_itself
        self._open: set[asyncio.Transport] = set()
        self.latest: asyncio.Transport | None = None
        """The connection of the latest request."""

    @property
    def tls(self) -> dict[str, Any]:
        """The TLS arguments of a request. A link may outlive the certificates that it was dialled with."""
        if self._tls is None:
            return {}
        name = self._tls.own_name() if self._to_itself else None
        return {"ssl": self._tls.client_context(), "server_hostname": name}

    async def connect(self, *arguments: Any, **options: Any) -> TcpConnection:
        """A new or reused connection for one request."""
        connection = await super().connect(*arguments, **options)
        self._open = {transport for transport in self._open if not transport.is_closing()}
        self.latest = connection.transport
        if connection.transport is not None:
            self._open.add(connection.transport)
        return connection

    def abort(self) -> None:
        """Abort every connection, discarding unsent data."""
        for transport in self._open:
            transport.abort()
        self._open.clear()
        self.latest = None
