"""The proxy in front of an S3 server."""

import asyncio

import pytest

from chaos.harness.stores.proxy import StoreProxy
from tests.waiting import PATIENCE

HEAD = b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n"


@pytest.mark.parametrize(("method", "response"), [(b"GET", HEAD + b"tea"), (b"HEAD", HEAD)])
async def test_a_whole_response_is_passed_on_although_the_server_does_not_close(method, response):
    is_closed = asyncio.Event()

    async def serve(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(response)
        await reader.read()
        writer.close()
        is_closed.set()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        proxy = StoreProxy(server.sockets[0].getsockname()[1])
        async with proxy.listening() as endpoint, asyncio.timeout(PATIENCE):
            reader, writer = await asyncio.open_connection("127.0.0.1", int(endpoint.rpartition(":")[2]))
            writer.write(method + b" /object HTTP/1.1\r\n\r\n")
            assert await reader.readexactly(len(response)) == response
            writer.close()
            await is_closed.wait()
