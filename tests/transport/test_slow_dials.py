"""A slow peer is reached, a dead peer is dialled as often as ever, and slowness blames no certificate."""

import asyncio
import contextlib
import socket
import ssl
from typing import Any

import msgspec
import pytest
from aiohttp import web

from kraft.server.transport import Limits, slow_handshakes
from kraft.server.transport.client.dial_timeout import DialTimeout
from tests.transport.test_transport_tls import dialling, security, serve
from tests.waiting import until

DEAD_AFTER = 0.1


async def test_a_peer_whose_every_answer_takes_longer_than_a_dead_link_is_reached(loopback: Any) -> None:
    @web.middleware
    async def slowly(request: web.Request, handler: Any) -> Any:
        is_due = asyncio.Event()
        asyncio.get_running_loop().call_later(1.5 * DEAD_AFTER, is_due.set)
        await is_due.wait()
        return await handler(request)

    server = loopback.server(security=security())
    server.app.middlewares.append(slowly)
    options = msgspec.structs.replace(dialling(security()), limits=Limits(dead_after=DEAD_AFTER))
    await loopback.connect(await server.start("127.0.0.1", 0), options)
    assert loopback.bugs == []


async def test_only_a_peer_that_takes_connections_gets_more_time() -> None:
    timeout = DialTimeout(0.001)
    limits = []
    for takes_connections in [True] * 6 + [False, False, True]:
        with pytest.raises(TimeoutError):  # noqa: PT012 - the limit ends the block
            async with timeout.dialling():
                if takes_connections:
                    timeout.progressed()
                await asyncio.Event().wait()
        limits.append(round(timeout.seconds * 1000))
    assert limits == [1, 2, 4, 8, 10, 10, 1, 1, 1]


async def test_a_caller_that_stops_waiting_is_not_said_to_refuse_the_certificate(
    loopback: Any, watch: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(slow_handshakes, "SLOW_SECONDS", 0.0)
    refused = watch("peer.refused")
    hello = ssl.MemoryBIO()
    _, port = await serve(loopback, security())
    with contextlib.suppress(ssl.SSLWantReadError):
        ssl.create_default_context().wrap_bio(ssl.MemoryBIO(), hello, server_hostname="node").do_handshake()
    with socket.create_connection(("127.0.0.1", port)) as caller:
        caller.sendall(hello.read())
    (line,) = await until(lambda: refused.all)
    assert "slow TLS handshake" in line["reason"]
