"""Accepting and rejecting peers over real sockets."""

import asyncio
import contextlib
import decimal
from collections.abc import AsyncIterator, Callable
from typing import Any

import aiohttp
import cbor2
import pytest
from aiohttp import web

from kraft.process.events import Events
from kraft.server.transport import (
    AuthenticationError,
    CallResult,
    Limits,
    PeerOptions,
    PeerUnavailable,
    ProtocolError,
)
from kraft.server.transport.handshake import (
    HELLO_PATH,
    LINK_PATH,
    PROOF_PATH,
    RELEASE_HEADER,
    ClientHandshake,
    Identity,
)
from kraft.server.transport.server import server as server_module
from kraft.server.transport.server.routes import PROBES
from kraft.server.transport.server.server import AuthenticationFailures
from tests.own_nodes import ShiftedClock

OTHER_SECRET = b"another secret, of equal length ."


async def refused(loopback: Any, watch: Callable[[str], Any], port: int, **changed: Any) -> tuple[Any, Any]:
    """A rejected peer, and the event with the reason."""
    down = watch("peer.down")
    peer = loopback.peer(port, **changed)
    peer.start()
    event = await down.first()
    assert not peer.connected
    return peer, event


async def test_a_peer_with_another_secret_is_turned_away(loopback: Any, watch: Callable[[str], Any]) -> None:
    server = loopback.server()
    noted = watch("peer.refused")
    port = await server.start("127.0.0.1", 0)
    peer, _ = await refused(loopback, watch, port, secret=OTHER_SECRET)
    assert isinstance(peer.last_error, AuthenticationError)
    with pytest.raises(PeerUnavailable, match="different secrets"):
        await peer.call("echo", 1, timeout=5)
    assert server.failures.count >= 1
    assert "does not hold this cluster's secret" in noted.all[0]["reason"]
    assert server.links == ()


async def test_repeated_failures_are_logged_once(loopback: Any, watch: Callable[[str], Any]) -> None:
    server = loopback.server()
    noted = watch("peer.refused")
    port = await server.start("127.0.0.1", 0)
    for _ in range(5):
        async with aiohttp.ClientSession() as http:
            assert await post(http, port, HELLO_PATH, b"nonsense") == (400, None)
    assert server.failures.count == 5
    assert len(noted.all) == 1


def test_refusals_are_logged_again_in_each_minute(watch: Callable[[str], Any]) -> None:
    noted = watch("peer.refused")
    clock = ShiftedClock()
    failures = AuthenticationFailures(Events("transport"), clock.monotonic)
    for number in range(2000):
        failures.add(f"reason {number}", "192.0.2.1")
    failures.add("another caller", "192.0.2.2")
    clock.ahead += 60
    failures.add("reason 0", "192.0.2.1")
    lines = [(each["reason"], each.get("omitted")) for each in noted.all]
    assert lines[59:] == [("reason 59", None), ("another caller", 1940), ("reason 0", None)]
    for number in range(2000):
        failures.add("many callers", f"2001:db8::{number}")
    assert len(noted.all) == 61 + 120


async def test_a_tagged_value_that_fails_in_a_way_of_its_own_is_refused(
    loopback: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A decimal fraction whose exponent `decimal` rejects.

    Only some cbor2 releases fail on these bytes, so the test also injects the failure.
    """
    port = await loopback.server().start("127.0.0.1", 0)

    def loads(data: object) -> None:
        raise decimal.InvalidOperation

    async with aiohttp.ClientSession() as http:
        body = bytes.fromhex("c4821b400000000000000001")
        assert await post(http, port, HELLO_PATH, body) == (400, None)
        monkeypatch.setattr(cbor2, "loads", loads)
        assert await post(http, port, HELLO_PATH, body) == (400, None)
    assert loopback.bugs == []


async def test_a_page_that_fails_answers_so_and_the_server_goes_on(loopback: Any) -> None:
    async def bug(request: web.Request) -> web.Response:
        raise ZeroDivisionError

    server = loopback.server()
    server.routes.add("GET", "/page", bug, PROBES)
    port = await server.start("127.0.0.1", 0)
    async with aiohttp.ClientSession() as http, http.get(f"http://127.0.0.1:{port}/page") as response:
        assert response.status == 500
    assert [type(error) for error in loopback.bugs] == [ZeroDivisionError]
    assert (await loopback.connect(port)).connected


async def test_a_server_with_another_secret_is_left_alone(loopback: Any, watch: Callable[[str], Any]) -> None:
    """An impostor that accepts every proof, and has none of its own."""

    async def hello(request: web.Request) -> web.Response:
        return web.Response(body=cbor2.dumps([loopback.cluster, loopback.server_id, b"n" * 32]))

    async def proof(request: web.Request) -> web.Response:
        return web.Response(body=cbor2.dumps([b"i" * 16, b"p" * 32]))

    async def link(request: web.Request) -> web.Response:
        linked.append(request)
        return web.Response()

    linked: list[web.Request] = []
    app = web.Application()
    app.router.add_post(HELLO_PATH, hello)
    app.router.add_post(PROOF_PATH, proof)
    app.router.add_get(LINK_PATH, link)
    runner = web.AppRunner(app)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0)
    await site.start()
    try:
        peer, event = await refused(loopback, watch, runner.addresses[0][1])
        assert "node 7 of cluster 'cluster-1' does not hold this cluster's secret" in event["reason"]
        assert isinstance(peer.last_error, AuthenticationError)
        assert linked == []
    finally:
        await peer.close()
        await runner.cleanup()


@pytest.mark.parametrize("changed", [{"cluster_id": "cluster-2"}, {"node_id": 8}], ids=["cluster", "node"])
async def test_a_server_that_is_not_the_one_expected_is_named(
    loopback: Any, watch: Callable[[str], Any], changed: dict[str, Any]
) -> None:
    server = loopback.server(**changed)
    noted = watch("peer.refused")
    port = await server.start("127.0.0.1", 0)
    found = Identity(changed.get("node_id", 7), changed.get("cluster_id", "cluster-1"))
    peer, event = await refused(loopback, watch, port)
    assert "expects node 7 of cluster 'cluster-1'" in event["reason"]
    assert f"found {found}" in event["reason"]
    assert str(found) in noted.all[0]["reason"]
    assert isinstance(peer.last_error, AuthenticationError)


class Raw:
    """A hand-written peer that can replay messages."""

    def __init__(self, http: aiohttp.ClientSession, port: int, loopback: Any) -> None:
        self.http = http
        self.link_url = f"http://127.0.0.1:{port}{LINK_PATH}?frames=1"
        self.port = port
        identity = Identity(loopback.client_id, loopback.cluster)
        self.client_handshake = ClientHandshake(identity, loopback.secret, loopback.server_id)

    async def prove(self) -> tuple[bytes, str]:
        _, challenge = await post(self.http, self.port, HELLO_PATH, self.client_handshake.hello())
        transcript, proof = self.client_handshake.challenged(challenge or b"")
        _, accepted = await post(self.http, self.port, PROOF_PATH, proof)
        return proof, self.client_handshake.accepted(transcript, accepted or b"")


async def post(http: aiohttp.ClientSession, port: int, path: str, body: Any) -> tuple[int, bytes | None]:
    async with http.post(f"http://127.0.0.1:{port}{path}", data=body) as response:
        return response.status, await response.read() if response.status == 200 else None


async def test_a_replayed_proof_or_link_is_refused(loopback: Any) -> None:
    server = loopback.server()
    port = await server.start("127.0.0.1", 0)
    async with aiohttp.ClientSession() as http:
        raw = Raw(http, port, loopback)
        proof, authorization = await raw.prove()
        assert (await post(http, port, PROOF_PATH, proof))[0] == 401

        link = {"Authorization": authorization}
        async with http.ws_connect(raw.link_url, headers=link):
            with pytest.raises(aiohttp.WSServerHandshakeError, match="401"):
                await http.ws_connect(raw.link_url, headers=link)
            assert server.failures.count == 2


@pytest.mark.parametrize(
    ("version", "named"), [(None, "no version"), ("0.9.0", "0.9.0"), ("0.19.1", "0.19.1")]
)
async def test_a_server_that_states_an_old_version_is_left_alone(
    loopback: Any,
    watch: Callable[[str], Any],
    monkeypatch: pytest.MonkeyPatch,
    version: str | None,
    named: str,
) -> None:
    monkeypatch.setattr(server_module, "_OFFERS", {RELEASE_HEADER: version} if version else {})
    server = loopback.server()
    _, event = await refused(loopback, watch, await server.start("127.0.0.1", 0))
    assert named in event["reason"]
    assert "A rolling upgrade needs 0.20.0 or later" in event["reason"]
    assert server.links == ()


@pytest.mark.parametrize("version", ["0.20.0", "0.100.0", "1.0.0rc1", "custom"])
async def test_any_other_version_is_linked(
    loopback: Any, monkeypatch: pytest.MonkeyPatch, version: str
) -> None:
    monkeypatch.setitem(server_module._OFFERS, RELEASE_HEADER, version)
    port = await loopback.server().start("127.0.0.1", 0)
    assert (await loopback.connect(port, PeerOptions(role="broker,v16"))).version == version


async def test_a_client_that_states_an_old_level_is_turned_away(
    loopback: Any, watch: Callable[[str], Any]
) -> None:
    server = loopback.server()
    noted = watch("peer.refused")
    await refused(loopback, watch, await server.start("127.0.0.1", 0), options=PeerOptions(role="broker,v15"))
    assert noted.all[0]["reason"].startswith("node 3 runs a release before 0.20.0. A rolling upgrade needs")
    assert server.links == ()


async def test_a_stranger_may_send_no_more_than_a_handshake(loopback: Any) -> None:
    async def unannounced() -> AsyncIterator[bytes]:
        yield b"chunked"

    limit = Limits().handshake_bytes
    port = await loopback.server().start("127.0.0.1", 0)
    async with aiohttp.ClientSession() as http:
        assert (await post(http, port, HELLO_PATH, b"x" * (limit + 1)))[0] == 400
        assert (await post(http, port, PROOF_PATH, b"x" * (limit + 1)))[0] == 400
        assert (await post(http, port, HELLO_PATH, unannounced()))[0] == 400


async def test_a_connection_that_says_nothing_is_closed(loopback: Any) -> None:
    port = await loopback.server(limits=Limits(handshake_seconds=0.05)).start("127.0.0.1", 0)
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    async with asyncio.timeout(loopback.timeout):
        assert await reader.read() == b""
    writer.close()
    await writer.wait_closed()


async def test_a_body_that_does_not_arrive_is_not_waited_for(loopback: Any) -> None:
    port = await loopback.server(limits=Limits(handshake_seconds=0.05)).start("127.0.0.1", 0)
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(f"POST {HELLO_PATH} HTTP/1.1\r\nHost: x\r\nContent-Length: 50\r\n\r\n".encode())
    async with asyncio.timeout(loopback.timeout):
        assert (await reader.readline()).startswith(b"HTTP/1.1 400")
        writer.write(b"x")
        await reader.read()
    writer.close()
    await writer.wait_closed()


async def test_a_message_beyond_the_servers_limit_closes_the_link_unread(loopback: Any) -> None:
    small = Limits(max_header=10_000, max_payload=10_000)
    down = asyncio.Event()
    server = loopback.server(limits=small)
    seen = list[int]()
    server.handlers.handle_notify("note", lambda link, value: seen.append(len(value)))
    port = await server.start("127.0.0.1", 0)
    peer = await loopback.connect(port, on_down=down.set)
    peer.notify("note", b"x" * 9_000)
    peer.notify("note", b"x" * 30_000)
    await loopback.soon(down)
    assert seen == [9_000]


async def test_a_reply_beyond_the_clients_limit_closes_the_link(loopback: Any) -> None:
    server = loopback.server()
    down = asyncio.Event()
    server.handlers.handle("big", lambda link, value: CallResult(None, [b"x" * 11_000]))
    small = PeerOptions(limits=Limits(max_header=10_000, max_payload=10_000))
    peer = await loopback.connect(await server.start("127.0.0.1", 0), small, on_down=down.set)
    with pytest.raises(PeerUnavailable):
        await peer.call("big", None, timeout=5)
    await loopback.soon(down)
    assert isinstance(peer.last_error, ProtocolError)


@pytest.mark.parametrize(
    "data",
    [b"\x00", b"\x00\x00\x00\xff", b"\x00\x00\x00\x01\x00", b"\x00\x00\x00\x05\x84\x01\x00\x00\xf6"],
    ids=["short", "truncated", "no list", "a reply from a client"],
)
async def test_a_peer_that_breaks_the_protocol_loses_its_link(loopback: Any, data: bytes) -> None:
    server = loopback.server()
    port = await server.start("127.0.0.1", 0)
    async with aiohttp.ClientSession() as http:
        raw = Raw(http, port, loopback)
        _, authorization = await raw.prove()
        link = {"Authorization": authorization}
        async with http.ws_connect(raw.link_url, headers=link) as socket:
            socket._response.connection.transport.write(len(data).to_bytes(4, "big") + data)
            async with asyncio.timeout(loopback.timeout):
                assert (await socket.receive()).type is not aiohttp.WSMsgType.BINARY
    assert server.failures.count == 1
    assert loopback.bugs == []


async def test_a_server_ends_while_a_client_does_not_read(loopback: Any) -> None:
    size = 100_000_000

    async def page(request: web.Request) -> web.Response:
        return web.Response(body=bytes(size))

    server = loopback.server()
    server.routes.add("GET", "/page", page, PROBES)
    port = await server.start("127.0.0.1", 0)
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(b"GET /page HTTP/1.1\r\nHost: it\r\n\r\n")
    assert await reader.read(1)
    async with asyncio.timeout(loopback.timeout):
        await server.close()
    received = 0
    with contextlib.suppress(ConnectionError):
        while data := await reader.read(1 << 20):
            received += len(data)
    assert received < size
    writer.close()
