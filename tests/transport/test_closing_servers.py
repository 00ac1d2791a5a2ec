"""A server that closes while a caller connects."""

import asyncio
import socket

import pytest

from kraft.server.binding import close_server


@pytest.mark.parametrize("passes", range(5))
async def test_each_accepted_connection_reaches_its_protocol(passes: int) -> None:
    writers: list[asyncio.StreamWriter] = []
    server = await asyncio.start_server(lambda _, writer: writers.append(writer), "127.0.0.1", 0)
    with socket.create_connection(server.sockets[0].getsockname()) as caller:
        for _ in range(passes):
            await asyncio.sleep(0)
        await close_server(server)
        for writer in writers:
            writer.close()
        caller.setblocking(False)
        async with asyncio.timeout(60):
            if writers:
                assert await asyncio.get_running_loop().sock_recv(caller, 1) == b""
            else:
                with pytest.raises(ConnectionResetError):  # the connection was still in the backlog
                    await asyncio.get_running_loop().sock_recv(caller, 1)
