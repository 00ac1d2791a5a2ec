"""The bridge between a socket of the writer's process and a broker."""

import asyncio
import socket

import pytest
import uvloop

from kraft.server.http_api.relay.pipe import join
from kraft.server.iceberg.bridge import bridge
from tests.waiting import until

on_both_loops = pytest.mark.parametrize(
    "new_loop", [asyncio.SelectorEventLoop, uvloop.new_event_loop], ids=["asyncio", "uvloop"]
)


class Echo(asyncio.BufferedProtocol):
    def connection_made(self, transport):
        self.transport = transport
        self.buffer = bytearray(100)

    def get_buffer(self, _size):
        return self.buffer

    def buffer_updated(self, size):
        self.transport.write(self.buffer[:size])


def first_response(new_loop, connect, request):
    """Send the request before the bridge exists, as a fast writer does."""

    async def exchange():
        of_writer, of_broker = socket.socketpair()
        of_writer.sendall(request)
        await bridge(of_broker, connect)
        reader, writer = await asyncio.open_unix_connection(sock=of_writer)
        try:
            return await asyncio.wait_for(reader.read(100), 10)
        finally:
            writer.close()
            await writer.wait_closed()
            await until(lambda: of_broker.fileno() == -1)

    with asyncio.Runner(loop_factory=new_loop) as runner:
        return runner.run(exchange())


@on_both_loops
def test_a_request_that_waits_in_the_socket_is_delivered(new_loop):
    def connect(protocol):
        join(protocol, Echo(), ("writer", 0))
        return lambda: None

    assert first_response(new_loop, connect, b"versions?") == b"versions?"


@on_both_loops
def test_the_socket_closes_if_the_broker_cannot_be_reached(new_loop):
    def refuse(_protocol):
        raise ConnectionRefusedError

    assert first_response(new_loop, refuse, b"") == b""
