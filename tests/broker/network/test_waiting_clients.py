"""A client that is throttled, slow or silent holds nothing that other clients need. Uses real sockets."""

import asyncio
import random
import socket
import zlib
from collections.abc import AsyncIterator, Sequence

import pytest

from kafkawire.headers import encode_request_header, parse_request_header
from kraft.server.broker.network import request_memory
from kraft.server.broker.network.connection import ClientConnection
from kraft.server.broker.network.connection_limits import ConnectionLimits
from kraft.server.broker.network.listener import Listeners
from kraft.server.broker.network.response_slot import ResponseSlot
from tests.broker.network.test_request_memory import Client, framed, receive, until_quiet
from tests.waiting import until

MEGABYTE = 1_000_000
LIMIT = 16 * MEGABYTE


def request(client_id: str, body: int | bytes) -> bytes:
    return framed(encode_request_header(0, 7, 1, client_id) + bytes(body))


def checksum(frame: bytes | memoryview) -> bytes:
    return b"%d" % zlib.crc32(frame)


class Server:
    """Responds with a request's checksum. The client id `throttled` is then muted, and `late` must wait."""

    def __init__(self) -> None:
        self.listeners = Listeners(self._dispatch, ConnectionLimits(max_request_memory=LIMIT))
        self.memory = self.listeners._shared.memory
        self.late: list[ResponseSlot] = []
        self.writers: list[asyncio.StreamWriter] = []

    def _dispatch(self, connection: ClientConnection, frame: memoryview) -> Sequence[bytes] | None:
        client_id = parse_request_header(frame).client_id
        if client_id == "throttled":
            connection.mute(3600)
        elif client_id == "late":
            self.late.append(connection.defer(hold=False))
            return None
        return [framed(checksum(frame))]

    async def send(self, data: bytes, user: str = "User:a") -> Client:
        """Send on a new connection, whose kernel buffer for responses is small."""
        with socket.create_server(("127.0.0.1", 0)) as listening:
            own = socket.create_connection(listening.getsockname())
            accepted = listening.accept()[0]
        accepted.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
        loop = asyncio.get_running_loop()
        _, connection = await loop.connect_accepted_socket(
            lambda: self.listeners.connection("PLAINTEXT"), accepted
        )
        connection.session.principal = user
        reader, writer = await asyncio.open_connection(sock=own)
        self.writers.append(writer)
        writer.write(data)
        return reader, writer

    async def is_served(self, data: bytes, user: str = "User:a") -> bool:
        reader, _ = await self.send(data, user)
        return await receive(reader) == checksum(data[4:])


@pytest.fixture
async def server(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Server]:
    monkeypatch.setattr(request_memory, "INTERVAL", 3600)
    made = Server()
    yield made
    for writer in made.writers:
        writer.transport.abort()
    for connection in tuple(made.listeners.connections):
        connection.abort()
    await until(lambda: not made.listeners.connections)
    assert (made.memory.total, made.listeners.budget.unread.used) == (0, 0)


@pytest.mark.parametrize("size", [1_000, 20_000, MEGABYTE])
async def test_a_throttled_client_keeps_only_its_first_buffer(server: Server, size: int) -> None:
    for _ in range(10):
        assert await server.is_served(request("throttled", size))
        server.writers[-1].write(request("throttled", size) * (MEGABYTE // size))
    await until_quiet(server.listeners)
    assert server.memory.total == 0


@pytest.mark.linux
async def test_a_throttled_client_that_leaves_is_noticed_although_it_is_not_read(server: Server) -> None:
    reader, writer = await server.send(request("throttled", 1000) * 40)
    await receive(reader)
    await until_quiet(server.listeners)
    writer.write_eof()
    await until(lambda: not server.listeners.connections)
    assert await reader.read() == b"", "its other requests are dropped"


@pytest.mark.parametrize("size", [MEGABYTE, 50 * MEGABYTE])
async def test_an_upload_is_charged_as_it_arrives(server: Server, size: int) -> None:
    for _ in range(40):
        await server.send(size.to_bytes(4) + request("slow", 60_000)[4:])
    assert await until_quiet(server.listeners) > 40 * 60_000
    assert server.memory.total < LIMIT // 3
    assert await server.is_served(request("slow", MEGABYTE))


async def test_a_slow_client_does_not_keep_the_buffer_of_its_previous_request(server: Server) -> None:
    whole = request("slow", MEGABYTE)
    for _ in range(6):
        assert await server.is_served(whole)
        server.writers[-1].write(whole[:20_000])
    await until_quiet(server.listeners)
    await until(lambda: server.memory.total < 6 * 100_000)


@pytest.mark.parametrize(("client_ids", "user"), [(1, "User:a"), (30, "User:b")])
async def test_nobody_holds_more_than_a_share(server: Server, client_ids: int, user: str) -> None:
    """The crowd has one client id, or a client id for each connection of one user."""
    for number in range(90):
        await server.send(request(f"crowd-{number % client_ids}", 300_000)[:-1])
    await until_quiet(server.listeners)
    waits = server.listeners.memory_waits()
    assert waits.connections > 0
    assert waits.largest_holder[0].client_id.startswith("crowd")
    assert await server.is_served(request("victim", 500_000), user)


@pytest.mark.parametrize("seed", range(3))
async def test_half_arrived_requests_that_exceed_the_memory_all_finish(server: Server, seed: int) -> None:
    chance = random.Random(seed)
    sizes = [100, 14_000, 20_000, 200_000, 300_000, MEGABYTE, MEGABYTE, 5 * MEGABYTE]
    streams = [
        [request(f"c{chance.randrange(3)}", chance.randbytes(size)) for size in chance.choices(sizes, k=2)]
        for _ in range(25)
    ]

    async def upload(requests: list[bytes]) -> None:
        reader, writer = await server.send(b"")
        rest = memoryview(b"".join(requests))
        while rest:
            count = chance.choice([3, 5_000, 70_000, 200_000])
            writer.write(rest[:count])
            rest = rest[count:]
            if chance.random() < 0.02:
                server.memory.review_buffers()
            await asyncio.sleep(0)
            assert server.memory.total <= LIMIT + max(sizes)
        assert [await receive(reader) for _ in requests] == [checksum(each[4:]) for each in requests]

    await asyncio.gather(*map(upload, streams))


async def test_small_responses_count_while_an_earlier_one_holds_them_back(server: Server) -> None:
    unread = server.listeners.budget.unread
    small = request("", 1)
    reader, _ = await server.send(request("late", 1) + small * 3)
    await until_quiet(server.listeners)
    assert unread.used == 3 * len(framed(checksum(small[4:])))
    server.late.pop().send([framed(b"late")])
    assert [await receive(reader) for _ in range(4)] == [b"late"] + [checksum(small[4:])] * 3
    assert unread.used == 0


async def test_small_responses_count_while_the_client_does_not_read(server: Server) -> None:
    unread = server.listeners.budget.unread
    _, writer = await server.send(request("", 1) * 30_000)
    writer.transport.pause_reading()
    await until(lambda: unread.used)
    assert unread.used < 64 * 1024
    with unread.holding(server.listeners.budget.limit):
        await until(lambda: not server.listeners.connections)
