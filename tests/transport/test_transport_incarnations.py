"""Two processes with the same ids and the same secret: a restored copy beside its original."""

import asyncio
from collections.abc import Callable
from typing import Any

import aiohttp
import cbor2
import pytest
from aiohttp import web

from kraft.server.transport import CallResult, PeerOptions, PeerUnavailable
from kraft.server.transport.handshake import HELLO_PATH, ClientHandshake, Identity

ORIGINAL = "0a" * 16
COPY = "0b" * 16


async def serving(loopback: Any, incarnation: str) -> tuple[Any, int]:
    server = loopback.server(incarnation=incarnation)
    server.handlers.handle("who", lambda link, value: CallResult([incarnation, link.peer_incarnation]))
    return server, await server.start("127.0.0.1", 0)


async def who(loopback: Any, peer: Any) -> Any:
    return (await peer.call("who", None, timeout=loopback.timeout)).value


async def test_an_address_that_changes_while_the_old_one_is_dialled_is_followed(loopback: Any) -> None:
    """The metadata of a restored copy name the original's brokers first, and its own a moment later."""
    _, old = await serving(loopback, ORIGINAL)
    _, new = await serving(loopback, COPY)
    asked = asyncio.Event()
    up = asyncio.Event()
    on_hello: Callable[[], Any] = asked.set

    async def hello(request: web.Request) -> web.Response:
        on_hello()
        async with aiohttp.ClientSession() as http:
            url = f"http://127.0.0.1:{old}{request.path}"
            async with http.post(url, data=await request.read()) as original:
                return web.Response(body=await original.read())

    app = web.Application()
    app.router.add_post(HELLO_PATH, hello)
    runner = web.AppRunner(app)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0)
    await site.start()
    try:
        peer = loopback.peer(runner.addresses[0][1], on_up=up.set)
        peer.start()
        await loopback.soon(asked)
        peer.address = ("127.0.0.1", new)
        await loopback.soon(up)
        assert (await who(loopback, peer))[0] == COPY
    finally:
        await runner.cleanup()


async def test_an_address_that_changes_in_the_turn_in_which_the_link_is_there_is_followed(
    loopback: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    _, old = await serving(loopback, ORIGINAL)
    _, new = await serving(loopback, COPY)
    up = asyncio.Event()
    peer = loopback.peer(old, on_up=up.set)
    dial = peer._dial

    async def dial_and_move() -> Any:
        connection = await dial()
        asyncio.get_running_loop().call_soon(setattr, peer, "address", ("127.0.0.1", new))
        return connection

    monkeypatch.setattr(peer, "_dial", dial_and_move)
    peer.start()
    await loopback.soon(up)
    assert (await who(loopback, peer))[0] == COPY


async def test_another_process_than_the_one_looked_for_is_left_alone(
    loopback: Any, watch: Callable[[str], Any]
) -> None:
    server, port = await serving(loopback, ORIGINAL)
    down = watch("peer.down")
    up = asyncio.Event()
    peer = loopback.peer(port, PeerOptions(incarnation=COPY), on_up=up.set)
    peer.incarnation = COPY
    peer.start()
    assert "another process" in (await down.first())["reason"]
    assert isinstance(peer.last_error, PeerUnavailable)
    assert server.links == ()
    peer.incarnation = ORIGINAL
    await loopback.soon(up)
    assert await who(loopback, peer) == [ORIGINAL, COPY]


async def test_a_link_to_a_process_that_was_replaced_is_dropped(loopback: Any) -> None:
    _, port = await serving(loopback, ORIGINAL)
    down = asyncio.Event()
    peer = await loopback.connect(port, PeerOptions(incarnation=COPY), on_down=down.set)
    peer.incarnation = ORIGINAL
    assert (await who(loopback, peer))[0] == ORIGINAL
    assert not down.is_set()
    peer.incarnation = COPY
    await loopback.soon(down)
    assert not peer.connected


async def test_a_process_that_does_not_say_which_it_is_will_do(loopback: Any) -> None:
    """A controller in a takeover neither sends nor receives the fourth value."""
    _, port = await serving(loopback, ORIGINAL)
    old = ClientHandshake(Identity(loopback.client_id, loopback.cluster), loopback.secret, loopback.server_id)
    url = f"http://127.0.0.1:{port}{HELLO_PATH}"
    async with aiohttp.ClientSession() as http, http.post(url, data=old.hello()) as response:
        assert len(cbor2.loads(await response.read())) == 3
    _, silent = await serving(loopback, "")
    up = asyncio.Event()
    peer = loopback.peer(silent, PeerOptions(incarnation=COPY), on_up=up.set)
    peer.incarnation = ORIGINAL
    peer.start()
    await loopback.soon(up)
    assert await who(loopback, peer) == ["", COPY]
