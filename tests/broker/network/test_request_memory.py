"""Incoming requests share one memory pool.

A client that stalls mid-request loses its share when other clients wait. Uses real sockets.
"""

import asyncio
import struct
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence

import pytest

from kafkawire.errors import KafkaError
from kraft.server.broker.network.connection import ClientConnection
from kraft.server.broker.network.connection_limits import ConnectionLimits
from kraft.server.broker.network.listener import Listeners
from kraft.server.broker.network.memory_budget import MemoryBudget
from kraft.server.broker.network.outgoing import ResponsePart
from kraft.server.broker.network.request_memory import (
    MIN_PROGRESS,
    ArrivingRequest,
    RebalanceMemory,
    RequestMemory,
)
from kraft.server.broker.network.request_memory import Client as Holder
from tests.waiting import until

LARGE = 1_000_000
LIMIT = 8 * LARGE
LIMITS = ConnectionLimits(max_frame=LARGE, max_request_memory=LIMIT)

Client = tuple[asyncio.StreamReader, asyncio.StreamWriter]
Connect = Callable[[], Awaitable[Client]]


def framed(payload: bytes) -> bytes:
    return struct.pack(">i", len(payload)) + payload


@pytest.fixture
async def listeners() -> AsyncIterator[Listeners]:
    def dispatch(_connection: ClientConnection, frame: memoryview) -> Sequence[ResponsePart]:
        return [framed(b"%d" % len(frame))]

    listeners = Listeners(dispatch, LIMITS)
    yield listeners
    await listeners.close()


@pytest.fixture
async def connect(listeners: Listeners) -> AsyncIterator[Connect]:
    port = await listeners.bind("PLAINTEXT", "127.0.0.1", 0)
    listeners.listen()
    accepting = asyncio.create_task(listeners.accept())
    writers = []

    async def open_one() -> Client:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writers.append(writer)
        return reader, writer

    yield open_one
    for writer in writers:
        writer.transport.abort()
    accepting.cancel()


async def receive(reader: asyncio.StreamReader) -> bytes:
    async with asyncio.timeout(10):
        (size,) = struct.unpack(">i", await reader.readexactly(4))
        return await reader.readexactly(size)


async def until_quiet(listeners: Listeners) -> int:
    """Bytes that are buffered once nothing more is read."""
    buffered = -1
    while buffered != (now := sum(each._frames.buffered for each in listeners.connections)):
        buffered = now
        for _ in range(300):
            await asyncio.sleep(0)
    return buffered


async def test_requests_that_do_not_end_are_bounded(connect: Connect, listeners: Listeners) -> None:
    clients = [await connect() for _ in range(20)]
    for _, writer in clients:
        writer.write(framed(bytes(LARGE))[:-1])
    await until_quiet(listeners)
    assert sum(each._frames.capacity for each in listeners.connections) <= LIMIT + LARGE
    small_reader, small_writer = await connect()
    for size in (10, 10_000):
        small_writer.write(framed(bytes(size)))
        assert await receive(small_reader) == b"%d" % size
    # Medium requests use a part of the pool that large requests leave free. The stalled requests may have
    # used up the share of their own client id, so this request has another.
    small_writer.write(framed((bytes(8) + b"\0\5other").ljust(100_000, b"\0")))
    assert await receive(small_reader) == b"100000"
    for _, writer in clients:
        writer.write(b"\0")
    for reader, _ in clients:
        assert await receive(reader) == b"%d" % LARGE


async def test_a_stalled_client_makes_room_for_waiting_clients(
    connect: Connect, listeners: Listeners
) -> None:
    stopped = [await connect() for _ in range(8)]
    for _, writer in stopped:
        writer.write(framed(bytes(LARGE))[:-1])
    await until_quiet(listeners)
    reader, writer = await connect()
    writer.write(framed(bytes(LARGE)))
    await until_quiet(listeners)
    memory = listeners._shared.memory
    memory.disconnect_stalled()
    await until_quiet(listeners)
    assert len(listeners.connections) == 9, "they have had no time yet"
    for _ in range(3):  # those that were waiting for memory themselves stall only after they have got it
        memory.disconnect_stalled()
        await until_quiet(listeners)
    assert await receive(reader) == b"%d" % LARGE


async def test_a_kept_buffer_makes_room_for_others(connect: Connect, listeners: Listeners) -> None:
    """Buffers stay large while large requests arrive and memory suffices."""
    clients = [await connect() for _ in range(20)]
    for reader, writer in clients:
        writer.write(framed(bytes(LARGE)))
        assert await receive(reader) == b"%d" % LARGE
    assert LARGE < listeners._shared.memory.total <= LIMIT
    for _, writer in clients:
        writer.close()
    await until(lambda: not listeners.connections)
    assert listeners._shared.memory.total == 0


class Slow:
    """A connection whose request of `size` bytes comes in parts."""

    def __init__(self, size: int, client_id: str = "", user: str = "") -> None:
        self.size = size
        self.client = Holder(user, client_id)
        self.arrived = 0
        self.aborted = False

    def progress(self) -> ArrivingRequest:
        return ArrivingRequest(self.size, self.arrived)

    def give_back(self) -> None:
        """The connection is in the middle of a request."""

    def review(self) -> None:
        """The connection uses all of its buffer."""

    def memory_released(self) -> None:
        """Called when memory is granted."""

    def abort(self) -> None:
        self.aborted = True


async def test_progress_is_measured_by_the_size() -> None:
    memory = RequestMemory(300_000_000)
    trickles = Slow(100_000_000)
    flows = Slow(100_000_000, "b", "b")
    small = Slow(200_000, "c", "c")
    for each in (trickles, flows, small):
        assert memory.take(each, each.size)
    memory.wait(Slow(1), 1)
    for _ in range(3):
        memory.disconnect_stalled()
        trickles.arrived += MIN_PROGRESS
        flows.arrived += 2_000_000
        small.arrived += MIN_PROGRESS
    assert [each.aborted for each in (trickles, flows, small)] == [True, False, False]


async def test_a_client_that_waits_for_memory_is_not_stalled(connect: Connect, listeners: Listeners) -> None:
    """A client whose large request follows small requests already holds memory when it must wait."""
    small = framed(bytes(100)) * 1000
    clients = [await connect() for _ in range(12)]
    for _, writer in clients:
        writer.write(small + framed(bytes(LARGE))[:-1])
    await until_quiet(listeners)
    waiting = [each for each in listeners.connections if each._frames.lacks_memory]
    assert waiting
    memory = listeners._shared.memory
    for _ in range(3):
        memory.disconnect_stalled()
        await until_quiet(listeners)
    assert all(not each.closed for each in waiting)


async def test_connections_that_wait_for_each_other_do_not_deadlock() -> None:
    """Connections that need more memory hold all of it; one of them must be allowed to proceed."""
    memory = RequestMemory(1_000_000)
    receivers = [Slow(900_000) for _ in range(4)]
    for each in receivers:
        assert memory.take(each, 250_000)
    served = []
    for each in receivers:
        if memory.take(each, each.size):
            served.append(each)
        else:
            memory.wait(each, each.size)
    assert served == receivers[:1]
    memory.leave(served[0])
    assert memory.take(receivers[1], 900_000)


async def test_successive_requests_of_one_size_are_not_taken_for_a_stalled_one() -> None:
    memory = RequestMemory(LARGE)
    producer = Slow(LARGE)
    for _ in range(3):
        assert memory.take(producer, LARGE)
        memory.wait(Slow(LARGE, "another"), LARGE)
        memory.disconnect_stalled()
        memory.set(producer, 0)
    assert not producer.aborted


async def test_only_the_first_waiting_connection_searches_for_unused_buffers() -> None:
    asked = []

    class Keeper(Slow):
        def give_back(self) -> None:
            asked.append(self)

    memory = RequestMemory(LARGE)
    assert memory.take(Keeper(LARGE), LARGE)
    for waiting in [Slow(LARGE) for _ in range(10)]:
        assert not memory.take(waiting, LARGE)
        memory.wait(waiting, LARGE)
    assert len(asked) == 1


def test_requests_that_wait_for_rebalances_are_bounded_and_leave_room_for_smaller_ones() -> None:
    memory = RebalanceMemory(MemoryBudget(290).rebalances)  # 200 bytes are available
    with memory.reserved(40), memory.reserved(30):
        with pytest.raises(KafkaError, match="member metadata"), memory.reserved(30):
            pass
        with memory.reserved(10):
            pass
    with memory.reserved(200):
        pass


@pytest.mark.parametrize("size", [100, 40_000])
async def test_a_stream_of_equal_requests_is_not_taken_for_a_stalled_request(
    connect: Connect, listeners: Listeners, size: int
) -> None:
    """Every read ends within a request, so the buffer is never empty."""
    request = framed(bytes(size))
    count = MIN_PROGRESS // size + 1
    memory = listeners._shared.memory
    reader, writer = await connect()
    writer.write(request[:50])
    for _ in range(3):
        writer.write((request[50:] + request[:50]) * count)
        for _ in range(count):
            assert await receive(reader) == b"%d" % size
        memory.wait(Slow(LARGE), LARGE)
        memory.disconnect_stalled()


async def test_clients_that_stop_within_a_size_prefix_make_room(
    connect: Connect, listeners: Listeners
) -> None:
    for reader, writer in [await connect() for _ in range(6)]:
        writer.write(framed(bytes(LARGE)) + b"\0")
        await receive(reader)
    await until_quiet(listeners)
    reader, writer = await connect()
    writer.write(framed(bytes(LARGE)))
    assert await receive(reader) == b"%d" % LARGE


async def test_stalled_requests_of_the_largest_size_leave_room_for_ordinary_batches() -> None:
    memory = RequestMemory()
    largest = 100 * 1024 * 1024
    assert sum(memory.take(Slow(largest), largest) for _ in range(10)) > 1
    assert all(memory.take(Slow(LARGE, "another"), LARGE) for _ in range(50))
