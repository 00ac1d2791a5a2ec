"""Heartbeat-only connections are read in batches, transparently. Real sockets, both event loops."""

from __future__ import annotations

import asyncio
import resource
import socket
import struct
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import TypeVar

import pytest
import uvloop

from kraft.broker.network import quiet_connections
from kraft.broker.network.connection import QUIET_AFTER, ClientConnection
from kraft.broker.network.connection_limits import ConnectionLimits
from kraft.broker.network.listener import Listeners
from kraft.broker.network.outgoing import ResponsePart
from kraft.broker.network.quiet_connections import INTERVAL, SLOW_INTERVAL, QuietConnections
from kraft.broker.network.response_slot import ResponseSlot

POLL_THRESHOLD = 4
BEAT, OTHER, LATER = b"b", b"o", b"l"
LIMITS = ConnectionLimits(max_frame=1_000_000, max_in_flight=4)

Returned = TypeVar("Returned")
Run = Callable[[Awaitable[Returned]], Returned]


def framed(payload: bytes) -> bytes:
    return struct.pack(">i", len(payload)) + payload


class Broker:
    """Echoes each request at once, or on the test's signal if it starts with LATER."""

    def __init__(self) -> None:
        self.quiet = QuietConnections(POLL_THRESHOLD)
        self.listeners = Listeners(self._respond, LIMITS, quiet=self.quiet)
        self.waiting: list[tuple[ResponseSlot, bytes]] = []
        self._clients: list[Client] = []
        self.port = 0
        self._accepting: asyncio.Task[None] | None = None

    async def __aenter__(self) -> Broker:
        self.port = await self.listeners.bind("PLAINTEXT", "127.0.0.1", 0)
        self.listeners.listen()
        self._accepting = asyncio.create_task(self.listeners.accept())
        return self

    async def __aexit__(self, *_: object) -> None:
        assert self._accepting is not None
        self._accepting.cancel()
        await self.listeners.close()
        for client in self._clients:
            client.writer.transport.abort()
        await until_open(self, 0)

    def _respond(self, connection: ClientConnection, frame: memoryview) -> Sequence[ResponsePart] | None:
        request = bytes(frame)
        if request.startswith(LATER):
            self.waiting.append((connection.defer(hold=False), request))
            return None
        if request.startswith(BEAT):
            connection.heartbeat()
        return [framed(request)]

    async def client(self) -> Client:
        self._clients.append(Client(*await asyncio.open_connection("127.0.0.1", self.port)))
        return self._clients[-1]

    async def quiet_clients(self, count: int = POLL_THRESHOLD) -> list[Client]:
        """Clients that are already classified as quiet."""
        clients = [await self.client() for _ in range(count)]
        for client in clients:
            for number in range(QUIET_AFTER):
                assert await client.ask(b"b%d" % number) == b"b%d" % number
        return clients


class Client:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer

    async def ask(self, request: bytes) -> bytes:
        self.writer.write(framed(request))
        return await self.receive()

    async def receive(self) -> bytes:
        async with asyncio.timeout(10):
            (size,) = struct.unpack(">i", await self.reader.readexactly(4))
            return await self.reader.readexactly(size)


@pytest.fixture(params=[asyncio.SelectorEventLoop, uvloop.new_event_loop], ids=["asyncio", "uvloop"])
def run(request: pytest.FixtureRequest) -> Iterator[Run]:
    with asyncio.Runner(loop_factory=request.param) as runner:
        yield runner.run


async def until_open(broker: Broker, count: int) -> None:
    async with asyncio.timeout(10):
        while len(broker.listeners.connections) != count:  # noqa: ASYNC110 - polls each pass
            await asyncio.sleep(0)


@pytest.fixture
def leave_no_descriptor() -> Iterator[Callable[[], None]]:
    before = resource.getrlimit(resource.RLIMIT_NOFILE)

    def leave_none() -> None:
        with socket.socket() as lowest:
            free = lowest.fileno()
        resource.setrlimit(resource.RLIMIT_NOFILE, (free, before[1]))

    yield leave_none
    resource.setrlimit(resource.RLIMIT_NOFILE, before)


def test_without_a_free_descriptor_polling_does_not_start(
    run: Run, leave_no_descriptor: Callable[[], None]
) -> None:
    async def scenario() -> None:
        async with Broker() as broker:
            clients = await broker.quiet_clients(POLL_THRESHOLD - 1)
            clients.append(await broker.client())
            assert await clients[-1].ask(b"b0") == b"b0"
            leave_no_descriptor()
            for client in reversed(clients):
                assert await client.ask(b"b1") == b"b1"
                assert await client.ask(b"b2") == b"b2"
            assert not broker.quiet.is_polling

    run(scenario())


def test_few_quiet_connections_are_left_to_the_loop(run: Run) -> None:
    async def scenario() -> None:
        async with Broker() as broker:
            await broker.quiet_clients(POLL_THRESHOLD - 1)
            assert not broker.quiet.is_polling

    run(scenario())


def test_many_quiet_connections_are_read_together(run: Run) -> None:
    async def scenario() -> None:
        async with Broker() as broker:
            clients = await broker.quiet_clients()
            assert broker.quiet.is_polling
            for round_number in range(3):
                beats = [b"b%d-%d" % (round_number, number) for number in range(len(clients))]
                responses = await asyncio.gather(
                    *(client.ask(beat) for client, beat in zip(clients, beats, strict=True))
                )
                assert responses == beats
            assert broker.quiet.is_polling

    run(scenario())


def test_another_request_returns_a_connection_to_the_loop(run: Run) -> None:
    async def scenario() -> None:
        async with Broker() as broker:
            clients = await broker.quiet_clients()
            lively = clients[0]
            assert await lively.ask(b"o") == b"o"
            (connection, *_) = broker.listeners.connections
            assert connection._transport.is_reading()
            assert [each._transport.is_reading() for each in broker.listeners.connections].count(False) == 3
            assert await lively.ask(b"b") == b"b"
            assert await lively.ask(b"o") == b"o"

    run(scenario())


def test_polls_are_rarer_until_a_connection_leaves(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(quiet_connections, "SLOW_AFTER", 1)

    async def scenario() -> None:
        async with Broker() as broker:
            clients = await broker.quiet_clients()
            assert await clients[0].ask(b"b") == b"b"
            assert broker.quiet.interval == SLOW_INTERVAL
            broker.quiet.leave(next(iter(broker.listeners.connections)))
            assert broker.quiet.interval == INTERVAL

    run(scenario())


def test_polling_ends_when_few_quiet_connections_are_left(run: Run) -> None:
    async def scenario() -> None:
        async with Broker() as broker:
            clients = await broker.quiet_clients()
            for client in clients[: POLL_THRESHOLD // 2 + 1]:
                assert await client.ask(b"o") == b"o"
            assert not broker.quiet.is_polling
            assert all(each._transport.is_reading() for each in broker.listeners.connections)
            assert await clients[-1].ask(b"b") == b"b"

    run(scenario())


def test_a_quiet_connection_gets_its_deferred_response(run: Run) -> None:
    async def scenario() -> None:
        async with Broker() as broker:
            clients = await broker.quiet_clients()
            clients[0].writer.write(framed(b"b7") + framed(b"l8") + framed(b"b9"))
            assert await clients[0].receive() == b"b7"
            ((slot, request),) = broker.waiting
            slot.send([framed(request)])
            assert [await clients[0].receive() for _ in range(2)] == [b"l8", b"b9"]

    run(scenario())


@pytest.mark.parametrize("abruptly", [False, True])
def test_the_disconnect_of_a_quiet_connection_is_noticed(run: Run, abruptly: bool) -> None:
    async def scenario() -> None:
        async with Broker() as broker:
            clients = await broker.quiet_clients()
            if abruptly:
                linger = struct.pack("ii", 1, 0)
                clients[0].writer.get_extra_info("socket").setsockopt(
                    socket.SOL_SOCKET, socket.SO_LINGER, linger
                )
                clients[0].writer.transport.abort()
            else:
                clients[0].writer.close()
            await until_open(broker, POLL_THRESHOLD - 1)
            assert [await client.ask(b"b") for client in clients[1:]] == [b"b"] * (POLL_THRESHOLD - 1)

    run(scenario())


def test_a_closed_quiet_connection_is_forgotten(run: Run) -> None:
    async def scenario() -> None:
        async with Broker() as broker:
            clients = await broker.quiet_clients()
            (connection, *_) = broker.listeners.connections
            connection.abort()
            assert await clients[0].reader.read() == b""
            await until_open(broker, POLL_THRESHOLD - 1)
            assert [await client.ask(b"b") for client in clients[1:]] == [b"b"] * (POLL_THRESHOLD - 1)

    run(scenario())


def test_a_frame_beyond_the_limit_closes_it(run: Run) -> None:
    async def scenario() -> None:
        async with Broker() as broker:
            clients = await broker.quiet_clients()
            clients[0].writer.write(struct.pack(">i", LIMITS.max_frame + 1))
            assert await clients[0].reader.read() == b""

    run(scenario())


def test_heartbeats_in_parts_and_in_floods_are_answered(run: Run) -> None:
    """Floods exceed the connection's buffer, and parts arrive a byte at a time."""

    async def scenario() -> None:
        async with Broker() as broker:
            clients = await broker.quiet_clients()
            flood = [b"b%d" % number + bytes(1000) for number in range(2000)]
            clients[0].writer.write(b"".join(map(framed, flood)))
            assert [await clients[0].receive() for _ in flood] == flood
            for byte in framed(b"b-in-parts"):
                clients[1].writer.write(bytes([byte]))
                assert await clients[2].ask(b"b") == b"b"
            assert await clients[1].receive() == b"b-in-parts"

    run(scenario())


def test_reading_stops_behind_pending_requests(run: Run) -> None:
    """Behind unanswered requests, a quiet connection reads only until its buffer is full.

    The first flood grows the buffer, so one read of the second flood fills it.
    """

    async def scenario() -> None:
        async with Broker() as broker:
            clients = await broker.quiet_clients()
            (connection, *_) = broker.listeners.connections
            flood = framed(b"b" + bytes(999)) * 3000
            clients[0].writer.write(flood)
            for _ in range(3000):
                assert (await clients[0].receive())[:1] == b"b"
            slow = b"".join(framed(b"l%d" % number) for number in range(LIMITS.max_in_flight))
            clients[0].writer.write(framed(b"b") + slow + flood)
            assert await clients[0].receive() == b"b"
            async with asyncio.timeout(10):
                while not connection._frames.full:  # noqa: ASYNC110 - polls each pass
                    await asyncio.sleep(0)
            assert await clients[1].ask(b"b") == b"b"
            assert connection._frames.buffered <= 300_000
            for slot, request in broker.waiting:
                slot.send([framed(request)])
            assert [await clients[0].receive() for _ in range(4)] == [b"l0", b"l1", b"l2", b"l3"]
            for _ in range(3000):
                assert (await clients[0].receive())[:1] == b"b"

    run(scenario())
