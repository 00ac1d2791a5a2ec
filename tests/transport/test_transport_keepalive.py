"""Progress is a sign of life: slow wires keep their links, silent peers lose them."""

import asyncio
import contextlib
import socket
import struct
from collections.abc import AsyncIterator, Iterator
from typing import Any

import pytest

from kraft.server.transport import CallResult, Limits, PeerOptions
from kraft.server.transport.keepalive import Keepalive

PIECE = 16 * 1024
PAUSE = 0.01
DEAD_AFTER = 0.5
"""Shorter than the wire needs for `PAYLOAD`, which takes a second at least."""
PAYLOAD = 100 * PIECE


@contextlib.asynccontextmanager
async def slow_wire(port: int) -> AsyncIterator[int]:
    """A relay that takes a piece at a time from the server, and all at once from the client."""

    ends: list[asyncio.StreamWriter] = []
    ended = asyncio.Semaphore(0)

    async def pump(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, pause: float) -> None:
        room = asyncio.Semaphore(0)
        with contextlib.suppress(ConnectionError):
            while piece := await reader.read(PIECE):
                writer.write(piece)
                await writer.drain()
                asyncio.get_running_loop().call_later(pause, room.release)
                await room.acquire()
        writer.close()

    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        narrow = socket.socket()
        narrow.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, PIECE)
        narrow.setblocking(False)
        await asyncio.get_running_loop().sock_connect(narrow, ("127.0.0.1", port))
        there_reader, there_writer = await asyncio.open_connection(sock=narrow, limit=PIECE)
        ends.extend((writer, there_writer))
        await asyncio.gather(pump(reader, there_writer, 0), pump(there_reader, writer, PAUSE))
        ended.release()

    server = await asyncio.start_server(relay, "127.0.0.1", 0)
    try:
        yield server.sockets[0].getsockname()[1]
    finally:
        server.close()
        for end in ends:
            end.transport.abort()
        for _ in ends[::2]:
            await ended.acquire()


@pytest.mark.parametrize("style", ["parts", "whole"])
async def test_a_link_lives_while_the_bytes_of_a_large_reply_move(loopback: Any, style: str) -> None:
    whole = PAYLOAD * 2 if style == "whole" else PIECE
    limits = Limits(dead_after=DEAD_AFTER, whole=whole, part=PIECE)
    server = loopback.server(limits=limits)
    down = asyncio.Event()
    server.handlers.handle("large", lambda link, value: CallResult(None, [bytes(PAYLOAD)]))
    server.handlers.handle("echo", lambda link, value: CallResult(value))
    async with slow_wire(await server.start("127.0.0.1", 0)) as port:
        peer = await loopback.connect(
            port, PeerOptions(limits=limits, incarnation="0c" * 16), on_down=down.set
        )
        reply = await peer.call("large", None, timeout=loopback.timeout)
        assert len(reply.payload) == PAYLOAD
        assert (await peer.call("echo", 1, timeout=loopback.timeout)).value == 1
        assert not down.is_set()
        await peer.close()


@contextlib.contextmanager
def without_stalls() -> Iterator[None]:
    """The clock of the loop leaves out stalls of this process, in which the relay cannot move either."""
    loop = asyncio.get_running_loop()
    real_time = loop.time
    now = real_time()
    read_at = now

    def time() -> float:
        nonlocal now, read_at
        before = read_at
        read_at = real_time()
        now += min(read_at - before, 2 * PAUSE)
        return now

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(loop, "time", time)
        yield


async def test_a_reply_may_take_longer_than_the_timeout_while_it_moves(loopback: Any) -> None:
    limits = Limits(dead_after=loopback.timeout, whole=PIECE, part=PIECE)
    server = loopback.server(limits=limits)
    server.handlers.handle("large", lambda link, value: CallResult(None, [bytes(PAYLOAD)]))
    async with slow_wire(await server.start("127.0.0.1", 0)) as port:
        peer = await loopback.connect(port, PeerOptions(limits=limits, incarnation="0c" * 16))
        with without_stalls():
            reply = await peer.call("large", None, timeout=DEAD_AFTER)
        assert len(reply.payload) == PAYLOAD
        await peer.close()


async def test_an_idle_link_stays(loopback: Any) -> None:
    limits = Limits(dead_after=0.2)
    server = loopback.server(limits=limits)
    down = asyncio.Event()
    peer = await loopback.connect(
        await server.start("127.0.0.1", 0),
        PeerOptions(limits=limits, incarnation="0c" * 16),
        on_down=down.set,
    )
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(5 * limits.dead_after):
            await down.wait()
    assert peer.connected
    assert len(server.links) == 1


class SilentSocket:
    """A link with fixed milliseconds of silence, which collects its control frames."""

    def __init__(self, sent: int, received: int) -> None:
        self._info = struct.pack("<44xI4xI", sent, received)
        self.frames: asyncio.Queue[str] = asyncio.Queue()

    def getsockopt(self, *_: int) -> bytes:
        return self._info

    async def ping(self) -> None:
        self.frames.put_nowait("ping")

    async def pong(self) -> None:
        self.frames.put_nowait("pong")


@pytest.mark.parametrize(("sent", "received", "frame"), [(10, 10, "pong"), (10, 25, "ping"), (0, 25, "ping")])
async def test_only_a_silent_peer_is_pinged(sent: int, received: int, frame: str) -> None:
    link = SilentSocket(sent, received)
    keepalive = Keepalive(lambda: link, link, lambda: link.frames.put_nowait("dead"), dead_after=0.04)
    try:
        assert await asyncio.wait_for(link.frames.get(), 30) == frame
    finally:
        keepalive.stop()
