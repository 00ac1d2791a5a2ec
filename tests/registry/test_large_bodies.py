"""aiohttp pauses its parser while a body waits for its handler. The port must let the parser resume."""

import asyncio
import socket

import pytest
from aiohttp import web

from kraft.process.http_port import HttpPort
from kraft.process.http_requests import read_bounded
from tests.waiting import PATIENCE


@pytest.mark.parametrize("size", [1 << 17, 1 << 20])
async def test_a_body_that_arrives_before_its_handler_reads_is_complete(size: int) -> None:
    async def count(request: web.Request) -> web.Response:
        return web.Response(text=str(len(await read_bounded(request, size))))

    app = web.Application()
    app.router.add_post("/", count)
    port = HttpPort(app, lambda: 10, silent_seconds=PATIENCE)
    await port.start()
    near, far = socket.socketpair()
    _, connection = await asyncio.get_running_loop().connect_accepted_socket(port.accept, far)
    reader, writer = await asyncio.open_connection(sock=near)
    try:
        connection.data_received(b"POST / HTTP/1.0\r\nContent-Length: %d\r\n\r\n" % size + bytes(size))
        assert (await reader.read()).endswith(b"\r\n\r\n%d" % size)
    finally:
        writer.close()
        await port.close()
