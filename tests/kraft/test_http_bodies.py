"""A request's body ends, wherever flow control has paused it."""

import asyncio

import pytest
from aiohttp import web

from kraft.process.http_port import HttpPort
from kraft.process.http_requests import read_bounded
from tests.waiting import PATIENCE, until


@pytest.mark.parametrize("size", [2**17 + 1, 2**19 + 1, 2**21])
async def test_a_body_that_arrives_before_its_handler_reads_is_whole(size: int) -> None:
    """The first two sizes exceed the buffer of some release of aiohttp with their last byte."""

    async def count(request: web.Request) -> web.Response:
        await until(lambda: request.content.is_eof() or not request.transport.is_reading())
        return web.Response(text=str(len(await read_bounded(request, size))))

    app = web.Application()
    app.router.add_post("/", count)
    port = HttpPort(app, lambda: 1, silent_seconds=PATIENCE)
    await port.start()
    async with await asyncio.get_running_loop().create_server(port.accept, "127.0.0.1", 0) as server:
        reader, writer = await asyncio.open_connection(*server.sockets[0].getsockname())
        writer.write(b"POST / HTTP/1.0\r\nContent-Length: %d\r\n\r\n%b" % (size, bytes(size)))
        response = await reader.read()
        writer.close()
        await writer.wait_closed()
        await port.close()
    assert response.endswith(b"\r\n\r\n%d" % size)
