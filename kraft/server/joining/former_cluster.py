"""Notices that a cluster still looks for a node at the address where `--init` is about to found another.

A first node that has lost its disk starts with its old command line. A second cluster at that address would
give clients empty topics. The nodes of the first cluster dial the address twice a second, on each link.
"""

import asyncio
import contextlib
from typing import Final

from kraft.process.bind_errors import bind_failure
from kraft.server.binding import bind_host, close_server, start_listening
from kraft.server.config import Address
from kraft.server.joining.errors import JoinError
from kraft.server.transport.handshake import HELLO_PATH

WATCH_SECONDS: Final = 1.0
MIN_TLS_CALLS: Final = 3
"""A TLS handshake does not say who calls, and a health check may be one."""

_HELLO: Final = f"POST {HELLO_PATH}".encode()
_TLS_HANDSHAKE: Final = b"\x16"
_BACKLOG: Final = 32


class _Calls:
    """Counts the callers of a port. `node` gets the host of the first caller that is a node."""

    def __init__(self) -> None:
        self.node: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self.transports: list[asyncio.BaseTransport] = []
        self._with_tls = 0

    def note(self, host: str, first_bytes: bytes) -> None:
        self._with_tls += first_bytes.startswith(_TLS_HANDSHAKE)
        if not self.node.done() and (first_bytes.startswith(_HELLO) or self._with_tls >= MIN_TLS_CALLS):
            self.node.set_result(host)


class _Caller(asyncio.Protocol):
    """Notes a connection's first bytes, and hangs up."""

    def __init__(self, calls: _Calls) -> None:
        self._calls = calls

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport
        self._calls.transports.append(transport)

    def data_received(self, data: bytes) -> None:
        host, *_ = self._transport.get_extra_info("peername") or ("another machine",)
        self._calls.note(host, data)
        self._transport.close()


async def check_nobody_calls(listener: Address) -> None:
    """Listen for a moment. Raises JoinError if a node calls."""
    calls = _Calls()
    loop = asyncio.get_running_loop()
    async with contextlib.AsyncExitStack() as stack:
        try:
            for bound in await bind_host(*listener):
                start_listening(bound, _BACKLOG)
                server = await loop.create_server(lambda: _Caller(calls), sock=bound)
                stack.push_async_callback(close_server, server)
        except OSError as error:
            raise JoinError(bind_failure(listener, error)) from None
        await asyncio.wait([calls.node], timeout=WATCH_SECONDS)
    for transport in calls.transports:
        transport.close()
    if calls.node.done():
        raise JoinError(
            f"cannot create a cluster: the node at {calls.node.result()} is looking for a member of its "
            f"cluster on port {listener.port}. Use --join to return to that cluster, or stop its nodes."
        )
