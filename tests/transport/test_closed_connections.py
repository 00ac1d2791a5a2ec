"""A closed TLS connection frees its buffers without the garbage collector, which may have frozen them."""

import asyncio
import gc
import socket
import ssl
import weakref
from typing import Any

import pytest
import uvloop

from kraft.server.transport import Limits
from tests.transport.test_transport_tls import dialling, security, serve
from tests.waiting import until

LIMITS = Limits(tls_connections=1)


def send(port: int, context: ssl.SSLContext, request: bytes) -> socket.socket:
    """Connect, and wait for the beginning of the response or for the end of the connection."""
    connection = context.wrap_socket(
        socket.create_connection(("127.0.0.1", port)), server_hostname="127.0.0.1"
    )
    if request:
        connection.sendall(request)
        connection.recv(1)
    return connection


def visitors(request: bytes) -> Any:
    async def visit(loopback: Any, server: Any, port: int) -> None:
        context = security().tls.client_context()
        for connection in [await asyncio.to_thread(send, port, context, request) for _ in range(2)]:
            connection.close()

    return visit


async def link(loopback: Any, server: Any, port: int) -> None:
    peer = await loopback.connect(port, dialling(security()))
    await peer.call("echo", 1, timeout=60)
    await peer.close()


async def dropped_link(loopback: Any, server: Any, port: int) -> None:
    is_down = asyncio.Event()
    peer = await loopback.connect(port, dialling(security()), on_down=is_down.set)
    await peer.call("echo", 1, timeout=60)
    server.links[0].close()
    await loopback.soon(is_down)
    await peer.close()


CALLERS = {
    "evicted and closed": visitors(b"GET /health HTTP/1.1\r\nHost: here\r\n\r\n"),
    "not found": visitors(b"GET /nothing HTTP/1.1\r\nHost: here\r\n\r\n"),
    "refused": visitors(b"GET /kraft/link HTTP/1.1\r\nHost: here\r\n\r\n"),
    "malformed": visitors(b"nonsense\r\n\r\n"),
    "silent": visitors(b""),
    "Kafka client": visitors(b"\0\0\0\0"),
    "link": link,
    "dropped link": dropped_link,
}


@pytest.mark.parametrize("caller", CALLERS)
def test_a_closed_connection_is_freed_at_once(
    loopback_class: Any, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest, caller: str
) -> None:
    sessions = []
    wrap_bio = ssl.SSLContext.wrap_bio

    def counted(*arguments: Any, **options: Any) -> ssl.SSLObject:
        session = wrap_bio(*arguments, **options)
        sessions.append(weakref.ref(session))
        return session

    async def main() -> None:
        loopback = loopback_class()
        try:
            server, port = await serve(loopback, security(), limits=LIMITS)
            await CALLERS[caller](loopback, server, port)
            assert sessions
            await until(lambda: sum(session() is not None for session in sessions), lambda alive: alive == 0)
        finally:
            await loopback.close()

    monkeypatch.setattr(ssl.SSLContext, "wrap_bio", counted)
    gc.disable()
    request.addfinalizer(gc.enable)
    uvloop.run(main())
