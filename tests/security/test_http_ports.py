"""The budget of strangers, which all HTTP ports share."""

import asyncio
import contextlib
import gzip
import re
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest
from aiohttp import web

import kraft
from kraft.admin.console.guard import ApiError, read_body
from kraft.process import http_port
from kraft.process.http_port import MAX_LINES, HttpPort, admitted, trust
from kraft.server.security.sasl.oauthbearer import MAX_MESSAGE

HOST = "127.0.0.1"
HEAD = b"POST / HTTP/1.1\r\nHost: a\r\n"


class Caller:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader = reader
        self.writer = writer

    async def send(self, data: bytes) -> bytes | None:
        """The body of the response; None if the port closes the connection."""
        self.writer.write(data)
        try:
            async with asyncio.timeout(60):
                size = re.findall(rb"Content-Length: (\d+)", await self.reader.readuntil(b"\r\n\r\n"))
                return await self.reader.readexactly(int(size[0]))
        except asyncio.IncompleteReadError, ConnectionError:
            return None

    async def post(self, body: bytes = b"", headers: bytes = b"") -> bytes | None:
        return await self.send(HEAD + headers + b"Content-Length: %d\r\n\r\n" % len(body) + body)


Connect = Callable[[], Awaitable[Caller]]


async def measure(request: web.Request) -> web.Response:
    if "Admit" in request.headers:
        with admitted(request, cancels=False):
            return web.Response(text=str(len(await request.read())))
    if "Node" in request.headers:
        trust(request)
    try:
        body = await (read_body(request) if "Console" in request.headers else request.read())
    except ApiError as error:
        return error.response()
    return web.Response(text=str(len(body)))


@pytest.fixture
async def connect() -> AsyncIterator[Connect]:
    """Connects to a port for three strangers, which responds with the size of each body."""
    app = web.Application()
    app.router.add_post("/", measure)
    port = HttpPort(app, lambda: 3, silent_seconds=600, shutdown_seconds=0.01, cancels=True)
    await port.start()
    with contextlib.ExitStack() as stack:
        server = await asyncio.get_running_loop().create_server(port.accept, HOST, 0)
        stack.callback(server.close)

        async def connected() -> Caller:
            caller = Caller(*await asyncio.open_connection(*server.sockets[0].getsockname()))
            stack.callback(caller.writer.close)
            return caller

        yield connected
        await port.close()


def test_every_http_port_has_the_budget() -> None:
    root = Path(kraft.__file__).parent
    servers = re.compile(r"AppRunner\(|ServerRunner\(|run_app\(|web\.Server\(|TCPSite\(")
    files = [*root.rglob("*.py"), *(root.parent / "cli").rglob("*.py")]
    assert [each.name for each in files if servers.search(each.read_text())] == ["http_port.py"]


async def test_no_body_is_decompressed(connect: Connect) -> None:
    body = gzip.compress(bytes(500_000))
    caller = await connect()
    assert await caller.post(body, b"Content-Encoding: gzip\r\n") == b"%d" % len(body)
    refusal = await caller.post(body, b"Content-Encoding: gzip\r\nConsole: 1\r\n")
    assert b"the body is compressed" in (refusal or b"")


async def test_a_header_holds_the_largest_token(connect: Connect) -> None:
    assert (
        await (await connect()).post(headers=b"Authorization: Bearer %s\r\n" % (b"t" * MAX_MESSAGE)) == b"0"
    )


async def test_the_oldest_stranger_gives_way_and_a_node_stays(connect: Connect) -> None:
    node = await connect()
    strangers = []
    await node.post(headers=b"Node: 1\r\n")
    for _ in range(4):
        strangers.append(await connect())
        await strangers[-1].post()
    assert [await each.post() for each in (node, *strangers)] == [b"0", None, b"0", b"0", b"0"]


async def test_the_largest_request_gives_way(connect: Connect, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http_port, "STRANGERS_BYTES", 100_000)
    small = await connect()
    large = await connect()
    for _ in range(3):  # answered requests count no longer
        assert await small.post(bytes(90_000)) == b"90000"
    small.writer.write(HEAD + b"Long: " + b"x" * 30_000)
    assert await large.send(HEAD + b"Long: " + b"x" * 80_000) is None
    assert await small.send(b"\r\n\r\n") == b"0"


async def test_a_body_in_tiny_chunks_is_not_parsed(connect: Connect, monkeypatch: pytest.MonkeyPatch) -> None:
    def chunked(count: int, header: bytes = b"") -> bytes:
        return HEAD + header + b"Transfer-Encoding: chunked\r\n\r\n" + b"1\r\nx\r\n" * count + b"0\r\n\r\n"

    caller = await connect()
    for _ in range(3):
        assert await caller.send(chunked(MAX_LINES // 4)) == b"%d" % (MAX_LINES // 4)
    assert await caller.send(chunked(MAX_LINES, b"Admit: 1\r\n")) == b"%d" % MAX_LINES
    monkeypatch.setattr(http_port, "ADMISSION_SECONDS", 0.05)
    assert await caller.send(chunked(MAX_LINES)) is None


async def test_an_admitted_request_gives_way_to_nobody(connect: Connect) -> None:
    caller = await connect()
    caller.writer.write(HEAD + b"Admit: 1\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n")
    await caller.reader.readuntil(b"\r\n\r\n")
    for _ in range(5):
        await (await connect()).post()
    assert await caller.send(b"ab") == b"2"


async def test_malformed_requests_leave_one_line_without_their_text(
    connect: Connect, caplog: pytest.LogCaptureFixture
) -> None:
    for _ in range(5):
        await (await connect()).send(HEAD + b"Authorization s3cret\r\n\r\n")
    assert len([each for each in caplog.records if each.name == "aiohttp.server"]) == 1
    assert "s3cret" not in caplog.text


async def test_the_wait_for_admission_spares_neither_headers_nor_bytes(
    connect: Connect, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(http_port, "ADMISSION_SECONDS", 600)
    assert await (await connect()).post(headers=b"A: 1\r\n" * MAX_LINES) is None
    monkeypatch.setattr(http_port, "STRANGERS_BYTES", 3 * MAX_LINES)
    assert await (await connect()).post(b"\r\n" * 2 * MAX_LINES) is None
