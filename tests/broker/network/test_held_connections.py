"""Requests and memory of a connection whose current request holds back the later requests."""

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator, Callable

import pytest
import uvloop

from kraft.server.broker.network.connection import ClientConnection
from kraft.server.broker.network.connection_limits import ConnectionLimits
from kraft.server.broker.network.flow_control import Pause
from kraft.server.broker.network.listener import Listeners
from kraft.server.broker.network.response_slot import ResponseSlot

LARGE = 3_000_000


def framed(payload: bytes) -> bytes:
    return len(payload).to_bytes(4) + payload


class HoldingServer:
    """Request `f` waits like a fetch, `p` works like a long produce. Other requests get no response."""

    def __init__(self) -> None:
        self.listeners = Listeners(self.dispatch, ConnectionLimits(max_request_memory=LARGE))
        self.begun: asyncio.Queue[bytes] = asyncio.Queue()
        self.held: list[tuple[ClientConnection, ResponseSlot]] = []
        self.writers: list[asyncio.StreamWriter] = []
        self.port = 0

    def dispatch(self, connection: ClientConnection, frame: memoryview) -> None:
        kind = bytes(frame[:1])
        self.begun.put_nowait(kind)
        if kind in b"fp":
            self.held.append((connection, connection.defer(hold=True)))
        if kind == b"p":
            connection.keep_frame()
            connection.pause(Pause.LONG_REQUEST)

    async def send(self, data: bytes) -> asyncio.StreamWriter:
        _, writer = await asyncio.open_connection(sock=socket.create_connection(("127.0.0.1", self.port)))
        self.writers.append(writer)
        writer.write(data)
        return writer


@contextlib.asynccontextmanager
async def serving() -> AsyncIterator[HoldingServer]:
    server = HoldingServer()
    server.port = await server.listeners.bind("PLAINTEXT", "127.0.0.1", 0)
    server.listeners.listen()
    accepting = asyncio.create_task(server.listeners.accept())
    try:
        async with asyncio.timeout(10):
            yield server
    finally:
        for writer in server.writers:
            writer.transport.abort()
        accepting.cancel()
        await asyncio.wait([accepting])
        await server.listeners.close()
        await settle()


async def settle() -> None:
    for _ in range(500):
        await asyncio.sleep(0)


@pytest.mark.parametrize("new_loop", [asyncio.SelectorEventLoop, uvloop.new_event_loop])
def test_received_requests_are_processed_after_a_disconnect(
    new_loop: Callable[[], asyncio.AbstractEventLoop],
) -> None:
    async def run() -> None:
        async with serving() as server:
            writer = await server.send(b"".join(map(framed, (b"f", b"1", b"p", b"2", b"incomplete")))[:-1])
            writer.close()
            assert await server.begun.get() == b"f"
            for response, expected in (([framed(b"f")], b"1p"), ([], b"2")):
                await settle()
                connection, slot = server.held.pop()
                connection.resume(Pause.LONG_REQUEST)
                slot.send(response)
                assert b"".join([await server.begun.get() for _ in expected]) == expected
            await settle()
            assert not server.listeners.connections

    with asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(run())


@pytest.mark.parametrize("behind", [1, LARGE // 2])
async def test_a_large_waiting_request_leaves_its_memory_to_others(behind: int) -> None:
    async with serving() as server:
        await server.send(framed(b"f" * LARGE) + framed(b"1" * behind))
        assert await server.begun.get() == b"f"
        await settle()
        await server.send(framed(b"2" * LARGE))
        assert await server.begun.get() == b"2"
        server.held[0][1].send([])
        assert await server.begun.get() == b"1"


async def test_a_long_produce_counts_as_request_memory_until_it_is_appended() -> None:
    async with serving() as server:
        await server.send(framed(b"p" * LARGE))
        assert await server.begun.get() == b"p"
        await server.send(framed(b"2" * LARGE))
        await settle()
        assert server.begun.empty()
        connection, slot = server.held.pop()
        connection.resume(Pause.LONG_REQUEST)
        slot.end_hold()
        assert await server.begun.get() == b"2"


async def test_a_produce_that_outlives_its_connection_leaks_no_memory() -> None:
    async with serving() as server:
        await server.send(framed(b"1") * 4000 + framed(b"p") + framed(b"1") * 4000)
        while await server.begun.get() != b"p":
            pass
        connection, slot = server.held.pop()
        connection.abort()
        await settle()
        slot.end_hold()
        await settle()
        assert server.listeners._shared.memory.total == 0
