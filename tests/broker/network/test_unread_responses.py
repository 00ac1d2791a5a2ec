"""Clients that do not read take bounded memory.

Records stay in files, and all other responses share a limit. Uses real sockets.
"""

import asyncio
import os
import resource
import struct
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from pathlib import Path

import pytest

from kraft.server.broker.network.connection import ClientConnection
from kraft.server.broker.network.connection_limits import ConnectionLimits
from kraft.server.broker.network.listener import Listeners
from kraft.server.broker.network.memory_budget import MemoryBudget
from kraft.server.broker.network.outgoing import PIECE, ResponsePart
from kraft.server.broker.network.unread_responses import MIN_READ_BYTES, UnreadResponses
from logstore.disk.storage import File, LocalStorage
from logstore.segments.slices import EMPTY_SLICE, LogSlice
from tests.waiting import until

SMALL = 1000
LARGE = 20_000_000
COUNT = 20_000

Client = tuple[asyncio.StreamReader, asyncio.StreamWriter]
Connect = Callable[[], Awaitable[Client]]


@pytest.fixture
def file(tmp_path: Path) -> Iterator[File]:
    file = LocalStorage().open(f"{tmp_path}/segment", create=True)
    file.write_at(0, b"".join(number.to_bytes(4, "big") * (SMALL // 4) for number in range(COUNT)))
    yield file
    file.close()


@pytest.fixture
def pieces(file: File) -> list[ResponsePart]:
    """20 MB of small slices, each behind a few bytes, as in a fetch of many partitions."""
    size = COUNT * (SMALL + 1)
    slices = [LogSlice(file, number * SMALL, SMALL, number + 1) for number in range(COUNT)]
    return [struct.pack(">i", size), *(part for each in slices for part in (b"|", each))]


@pytest.fixture
async def listeners(pieces: Sequence[ResponsePart]) -> AsyncIterator[Listeners]:
    def dispatch(_connection: ClientConnection, _frame: memoryview) -> Sequence[ResponsePart]:
        return pieces

    listeners = Listeners(dispatch, ConnectionLimits())
    yield listeners
    await listeners.close()


@pytest.fixture
async def connect(listeners: Listeners) -> AsyncIterator[Connect]:
    port = await listeners.bind("PLAINTEXT", "127.0.0.1", 0)
    listeners.listen()
    accepting = asyncio.create_task(listeners.accept())
    clients: list[Client] = []

    async def open_one() -> Client:
        clients.append(await asyncio.open_connection("127.0.0.1", port))
        clients[-1][1].transport.pause_reading()  # type: ignore[attr-defined]
        clients[-1][1].write(b"\x00\x00\x00\x01?")
        return clients[-1]

    yield open_one
    for _, writer in clients:
        writer.transport.abort()
    accepting.cancel()


async def until_stuck(listeners: Listeners, count: int) -> None:
    """Wait until the given number of connections is blocked on unread responses."""
    await until(lambda: sum(each._outgoing.busy for each in listeners.connections) >= count)
    for _ in range(100):
        await asyncio.sleep(0)


async def test_small_pieces_stay_in_their_files(connect: Connect, listeners: Listeners) -> None:
    clients = [await connect() for _ in range(20)]
    await until_stuck(listeners, len(clients))
    assert sum(each.unread for each in listeners.connections) <= len(clients) * PIECE
    reader, writer = clients[7]
    writer.transport.resume_reading()  # type: ignore[attr-defined]
    async with asyncio.timeout(20):
        (size,) = struct.unpack(">i", await reader.readexactly(4))
        assert size == COUNT * (SMALL + 1)
        for number in range(COUNT):
            assert await reader.readexactly(SMALL + 1) == b"|" + number.to_bytes(4, "big") * (SMALL // 4)


async def test_others_are_served_between_the_pieces(connect: Connect, listeners: Listeners) -> None:
    """A client that takes everything at once gets a few megabytes in each pass of the loop."""
    reader, writer = await connect()
    await until_stuck(listeners, 1)
    (connection,) = listeners.connections
    passes = 0
    writer.transport.resume_reading()  # type: ignore[attr-defined]

    async def read() -> None:
        await reader.readexactly(4 + COUNT * (SMALL + 1))

    reading = asyncio.create_task(read())
    async with asyncio.timeout(20):
        while connection._outgoing.busy:
            passes += 1
            await asyncio.sleep(0)
        await reading
    assert passes > 5


class Slow:
    """A client with a given amount of unread data."""

    def __init__(self, unread: int) -> None:
        self.unread = unread
        self.position = 0
        self.aborted = False

    def abort(self) -> None:
        self.aborted = True


async def test_all_unread_responses_together_are_bounded() -> None:
    unread = UnreadResponses(MemoryBudget(14_500_000).unread)  # 10 MB are available
    reads = Slow(6_000_000)
    stuck = Slow(5_000_000)
    smaller = Slow(4_000_000)
    last = Slow(1_000_000)
    for each in (reads, stuck, smaller, last):
        unread.count(each)
    unread.disconnect_stalled()
    assert not any(each.aborted for each in (reads, stuck, smaller, last)), "they have had no time to read"
    reads.position += MIN_READ_BYTES  # of records, which leaves the bytes in memory as they are
    unread.disconnect_stalled()
    assert [each.aborted for each in (reads, stuck, smaller, last)] == [False, True, True, False]
    for each in (reads, stuck, smaller, last):
        unread.end(each)


@pytest.mark.parametrize("pieces", [[bytes(LARGE)], [b"small", bytes(LARGE)], [bytes(LARGE), EMPTY_SLICE]])
async def test_responses_that_leave_together_count_as_unread(connect: Connect, listeners: Listeners) -> None:
    await connect()
    await until_stuck(listeners, 1)
    (connection,) = listeners.connections
    assert connection.unread > LARGE // 4


async def test_slow_consumers_leave_descriptors_to_logs(connect: Connect, listeners: Listeners) -> None:
    """Waiting for a full socket takes a second descriptor, unless descriptors are scarce."""
    reader, writer = await connect()
    await until_stuck(listeners, 1)
    descriptor = writer.get_extra_info("socket").fileno()
    writer.transport.resume_reading()  # type: ignore[attr-defined]
    size = 4 + COUNT * (SMALL + 1)
    response = await reader.readexactly(size)
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    lowest_free = os.dup(descriptor)
    os.close(lowest_free)
    resource.setrlimit(resource.RLIMIT_NOFILE, (lowest_free + 1, limits[1]))
    try:
        writer.write(b"\x00\x00\x00\x01?")
        await until_stuck(listeners, 1)
        os.close(os.dup(descriptor))  # a log could still open a segment
        assert await reader.readexactly(size) == response
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
