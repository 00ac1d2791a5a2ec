"""Ordering and buffer limits of one connection, over real sockets with scripted responses."""

import asyncio
import contextlib
import gc
import itertools
import os
import resource
import select
import socket
import struct
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence

import pytest
import uvloop

from kafkawire.messages import LONG_REQUEST
from kraft.server.broker.network.connection import REQUEST_BYTES_PER_TURN, ClientConnection
from kraft.server.broker.network.connection_limits import ConnectionLimits
from kraft.server.broker.network.connection_quota import ConnectionQuota
from kraft.server.broker.network.listener import Listeners
from kraft.server.broker.network.outgoing import ResponsePart
from kraft.server.broker.network.response_slot import ResponseSlot
from kraft.server.broker.network.session import MAX_LISTED_PARTITIONS
from kraft.server.stepping.scheduler import PASS_BUDGET, TURN
from kraft.server.system import open_files
from tests.waiting import PATIENCE, until

LIMITS = ConnectionLimits(max_frame=1_000_000, max_in_flight=4, max_idle=0.2)
AT_ONCE = b"a"
LATER = b"l"
HOLD = b"h"
MEGABYTE = bytes(1_000_000)

Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


def framed(payload: bytes) -> bytes:
    return struct.pack(">i", len(payload)) + payload


class Responses:
    """Echoes each request. The request's first byte selects when."""

    def __init__(self) -> None:
        self.begun: list[bytes] = []
        self.waiting: dict[bytes, ResponseSlot] = {}
        self.padding = b""
        self.began = asyncio.Event()

    def __call__(self, connection: ClientConnection, frame: memoryview) -> Sequence[ResponsePart] | None:
        request = bytes(frame)
        self.begun.append(request)
        self.began.set()
        if request[:1] == AT_ONCE:
            return [framed(request + self.padding)]
        self.waiting[request] = connection.defer(hold=request[:1] == HOLD)
        return None

    def respond(self, request: bytes) -> None:
        self.waiting.pop(request).send([framed(request)])

    async def until_begun(self, count: int) -> None:
        while len(self.begun) < count:
            self.began.clear()
            await self.began.wait()


@pytest.fixture
def responses() -> Responses:
    return Responses()


@pytest.fixture
async def listeners(responses: Responses) -> AsyncIterator[Listeners]:
    each = Listeners(responses, LIMITS)
    yield each
    await each.close()


@pytest.fixture
async def connect(listeners: Listeners) -> AsyncIterator[Callable[[], Awaitable[Streams]]]:
    port = await listeners.bind("PLAINTEXT", "127.0.0.1", 0)
    listeners.listen()
    accepting = asyncio.create_task(listeners.accept())
    writers: list[asyncio.StreamWriter] = []

    async def open_one() -> Streams:
        reader, writer = await asyncio.open_connection("127.0.0.1", port, limit=2**26)
        writers.append(writer)
        return reader, writer

    yield open_one
    for writer in writers:
        writer.transport.abort()
    accepting.cancel()


@pytest.fixture
def uncollected() -> Iterator[None]:
    """Disable the garbage collector."""
    gc.disable()
    yield
    gc.enable()


async def receive(reader: asyncio.StreamReader) -> bytes:
    async with asyncio.timeout(10):
        (size,) = struct.unpack(">i", await reader.readexactly(4))
        return await reader.readexactly(size)


async def quiet(responses: Responses) -> int:
    """Number of requests started once the loop is idle."""
    before = -1
    while before != len(responses.begun):
        before = len(responses.begun)
        for _ in range(200):
            await asyncio.sleep(0)
    return before


async def until_left(listeners: Listeners, count: int) -> None:
    """Wait until the given number of connections remains."""
    await until(lambda: len(listeners.connections), lambda left: left <= count)


async def test_responses_keep_the_order_of_requests(connect: Callable, responses: Responses) -> None:
    reader, writer = await connect()
    requests = [b"l0", b"a1", b"l2", b"a3"]
    writer.write(b"".join(map(framed, requests)))
    await responses.until_begun(4)
    responses.respond(b"l2")
    responses.respond(b"l0")
    assert [await receive(reader) for _ in requests] == requests


async def test_a_holding_request_is_overtaken_by_none(connect: Callable, responses: Responses) -> None:
    reader, writer = await connect()
    writer.write(framed(b"h0") + framed(b"a1"))
    await responses.until_begun(1)
    assert await quiet(responses) == 1
    responses.respond(b"h0")
    assert [await receive(reader), await receive(reader)] == [b"h0", b"a1"]


async def test_unanswered_requests_are_bounded(connect: Callable, responses: Responses) -> None:
    reader, writer = await connect()
    requests = [b"l%d" % number for number in range(9)]
    writer.write(b"".join(map(framed, requests)))
    await responses.until_begun(LIMITS.max_in_flight)
    assert await quiet(responses) == LIMITS.max_in_flight
    for begun, request in enumerate(requests, LIMITS.max_in_flight + 1):
        responses.respond(request)
        assert await receive(reader) == request
        await responses.until_begun(min(begun, len(requests)))
        assert await quiet(responses) == min(begun, len(requests))


async def test_unread_responses_hold_back_later_requests(connect: Callable, responses: Responses) -> None:
    """Socket buffers hold a few megabytes; the client requests a hundred."""
    responses.padding = MEGABYTE
    reader, writer = await connect()
    writer.transport.pause_reading()
    requests = [b"a%d" % number for number in range(100)]
    writer.write(b"".join(map(framed, requests)))
    await responses.until_begun(1)
    assert await quiet(responses) < 50
    writer.transport.resume_reading()
    for request in requests:
        assert (await receive(reader))[: len(request)] == request


async def test_reading_stops_behind_a_blocking_request(
    connect: Callable, listeners: Listeners, responses: Responses
) -> None:
    """Behind a blocking request, the connection fills its buffer and then relies on TCP backpressure."""
    _, writer = await connect()
    writer.write(framed(b"h0"))
    await responses.until_begun(1)
    (connection,) = listeners.connections
    for _ in range(64):
        writer.write(framed(b"a" + MEGABYTE[:-1]))
    await quiet(responses)
    assert writer.transport.get_write_buffer_size() > 32_000_000
    assert connection._frames.buffered <= 1_100_000
    assert responses.begun == [b"h0"]


async def test_a_connection_is_not_read_between_its_turns(responses: Responses) -> None:
    """Some event loops read a socket again and again in one pass, as long as there is more."""
    seconds = itertools.count()
    listeners = Listeners(responses, LIMITS, now=lambda: next(seconds))
    port = await listeners.bind("PLAINTEXT", "127.0.0.1", 0)
    listeners.listen()
    accepting = asyncio.create_task(listeners.accept())
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(framed(b"a0") * 100)
    await responses.until_begun(1)
    (connection,) = listeners.connections
    assert len(responses.begun) < 100
    assert not connection._transport.is_reading()
    assert [await receive(reader) for _ in range(100)] == [b"a0"] * 100
    await quiet(responses)
    assert connection._transport.is_reading()
    writer.close()
    accepting.cancel()
    await listeners.close()


async def test_large_requests_end_a_turn_however_little_time_they_take() -> None:
    """The time of a turn starts anew with each read, and uvloop reads 32 times in a pass."""
    is_reading: asyncio.Queue[bool] = asyncio.Queue()

    def dispatch(connection: ClientConnection, _: memoryview) -> None:
        if following:
            writer.write(following)
            select.select([connection._outgoing.socket], [], [], PATIENCE)
        asyncio.get_running_loop().call_soon(
            lambda: is_reading.put_nowait(connection._transport.is_reading())
        )

    listeners = Listeners(dispatch, ConnectionLimits(), now=lambda: 0.0)
    port = await listeners.bind("PLAINTEXT", "127.0.0.1", 0)
    listeners.listen()
    accepting = asyncio.create_task(listeners.accept())
    _, writer = await asyncio.open_connection("127.0.0.1", port)
    request = framed(bytes(REQUEST_BYTES_PER_TURN // 2))
    following = b""
    # A client that has sent no more needs no pause, and its next request begins a new turn.
    for sent_ahead, expected in ((1, True), (1, False), (1, True), (0, True), (1, True), (1, False)):
        writer.write(request[len(following) :])
        following = request[:sent_ahead]
        assert await is_reading.get() is expected
    writer.close()
    accepting.cancel()
    await listeners.close()


@pytest.mark.parametrize(
    "new_loop", [asyncio.new_event_loop, uvloop.new_event_loop], ids=["asyncio", "uvloop"]
)
def test_a_request_that_arrives_in_a_bulk_turn_goes_before_the_next_turn(new_loop, monkeypatch) -> None:
    monkeypatch.setattr("kraft.server.broker.network.connection.REQUEST_BYTES_PER_TURN", LONG_REQUEST)
    bulk = socket.socket()
    small = socket.socket()
    order = []
    connections = {}

    def dispatch(connection: ClientConnection, frame: memoryview) -> None:
        order.append(name := "bulk" if len(frame) == LONG_REQUEST else "small")
        connections[name] = connection
        if name == "bulk":
            small.sendall(framed(b"s"))
            select.select([connections["small"]._outgoing.socket], [], [], PATIENCE)

    async def run() -> None:
        listeners = Listeners(dispatch, ConnectionLimits(), now=lambda: 0.0)
        address = "127.0.0.1", await listeners.bind("PLAINTEXT", "127.0.0.1", 0)
        listeners.listen()
        accepting = asyncio.create_task(listeners.accept())
        small.connect(address)
        small.sendall(framed(b"s"))
        await until(lambda: order, bool)
        bulk.connect(address)
        bulk.sendall(framed(bytes(LONG_REQUEST)) * 3)
        await until(lambda: order, lambda seen: len(seen) == 7)
        accepting.cancel()
        await listeners.close()

    with bulk, small, asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(run())
    assert order == ["small", *["bulk", "small"] * 3]


@pytest.mark.parametrize(("count", "pipelined"), [(10, 400), (100, 5)])
async def test_busy_connections_share_the_budget_of_a_pass(responses: Responses, count, pipelined) -> None:
    """Other work on the event loop does not wait a turn for each sender. Each request takes a millisecond."""
    listeners = Listeners(responses, ConnectionLimits(), now=lambda: len(responses.begun) / 1000)
    port = await listeners.bind("PLAINTEXT", "127.0.0.1", 0)
    listeners.listen()
    accepting = asyncio.create_task(listeners.accept())
    clients = [await asyncio.open_connection("127.0.0.1", port) for _ in range(count)]
    await until(lambda: len(listeners.connections) == count)
    for _, writer in clients:
        writer.write(b"".join(framed(b"a%d" % number) for number in range(pipelined)))
    while (before := len(responses.begun)) < count * pipelined:
        await asyncio.sleep(0)
        assert len(responses.begun) - before <= 2 * (PASS_BUDGET + TURN) * 1000 + 2
    for reader, _ in clients:
        assert [await receive(reader) for _ in range(pipelined)] == [
            b"a%d" % number for number in range(pipelined)
        ]
    for _, writer in clients:
        writer.close()
    accepting.cancel()
    await listeners.close()


@pytest.mark.parametrize("size", [3_000, 40_000])
async def test_a_crowd_gets_its_buffers_in_turns(responses: Responses, size: int) -> None:
    """Clearing a new buffer for each of thousands of connections would hold the event loop for seconds."""

    def grown() -> int:
        return sum(each._frames.capacity > 20_000 for each in listeners.connections)

    listeners = Listeners(responses, ConnectionLimits(), now=lambda: (len(responses.begun) + grown()) / 1000)
    port = await listeners.bind("PLAINTEXT", "127.0.0.1", 0)
    listeners.listen()
    accepting = asyncio.create_task(listeners.accept())
    writers = [(await asyncio.open_connection("127.0.0.1", port))[1] for _ in range(60)]
    await until(lambda: len(listeners.connections) == 60)
    for writer in writers:
        writer.write(framed(b"a" * size) * (42_000 // size))
    while len(responses.begun) < 60:
        before = grown()
        await asyncio.sleep(0)
        assert grown() - before <= 15
    for writer in writers:
        writer.close()
    accepting.cancel()
    await listeners.close()


async def test_a_frame_beyond_the_limit_closes(connect: Callable, responses: Responses) -> None:
    reader, writer = await connect()
    writer.write(framed(b"a0") + struct.pack(">i", LIMITS.max_frame + 1))
    assert await receive(reader) == b"a0"
    assert await reader.read() == b""
    assert responses.begun == [b"a0"]


async def test_idle_connections_are_closed(
    connect: Callable, listeners: Listeners, responses: Responses
) -> None:
    """A client that awaits a response is not idle; a client that does not read its responses is."""
    responses.padding = MEGABYTE
    waiting_reader, waiting_writer = await connect()
    waiting_writer.write(framed(b"l0"))
    await responses.until_begun(1)
    _, slow_writer = await connect()
    slow_writer.transport.pause_reading()
    slow_writer.write(framed(b"a1") * 50)
    silent_reader, _ = await connect()
    closing = asyncio.create_task(listeners.close_idle())
    async with asyncio.timeout(10):
        assert await silent_reader.read() == b""
        await until_left(listeners, 1)
    responses.respond(b"l0")
    assert await receive(waiting_reader) == b"l0"
    closing.cancel()


async def test_a_slow_reader_of_a_long_response_is_not_idle(
    connect: Callable, listeners: Listeners, responses: Responses
) -> None:
    responses.padding = MEGABYTE * 50
    _, writer = await connect()
    writer.transport.pause_reading()
    writer.write(framed(b"a0"))
    await quiet(responses)
    (connection,) = listeners.connections
    connection.idle_since()
    before = connection.idle_since()
    assert connection.idle_since() == before, "nothing was taken"
    sock = writer.get_extra_info("socket")
    async with asyncio.timeout(10):
        while connection.idle_since() == before:
            with contextlib.suppress(BlockingIOError):
                os.read(sock.fileno(), 100_000)
            await asyncio.sleep(0)
    assert connection.unread, "the rest is still to be taken"


async def test_idle_connections_may_live_for_ever(responses: Responses) -> None:
    await asyncio.wait_for(Listeners(responses, ConnectionLimits(max_idle=-0.001)).close_idle(), 1)


async def test_a_lost_connection_forgets_what_it_waited_for(
    connect: Callable, listeners: Listeners, responses: Responses
) -> None:
    _, writer = await connect()
    writer.write(framed(b"l0"))
    await responses.until_begun(1)
    writer.close()
    await until_left(listeners, 0)
    responses.respond(b"l0")


async def test_a_lost_connection_gives_its_memory_back_at_once(
    connect: Callable, listeners: Listeners, uncollected: None
) -> None:
    """The connection's buffer may be large, and the garbage collector counts objects, not bytes."""
    reader, writer = await connect()
    writer.write(framed(b"a0"))
    assert await receive(reader) == b"a0"
    (connection,) = map(weakref.ref, listeners.connections)
    writer.write(framed(MEGABYTE)[:-1])
    await writer.drain()
    writer.close()
    await until_left(listeners, 0)
    await asyncio.sleep(0)
    assert connection() is None


async def test_a_handler_is_notified_when_its_client_disconnects(
    connect: Callable, responses: Responses
) -> None:
    _, writer = await connect()
    writer.write(framed(b"l0") + framed(b"h1"))
    await responses.until_begun(2)
    notified = asyncio.Event()
    responses.waiting[b"h1"].on_lost += (notified.set,)
    writer.close()
    await asyncio.wait_for(notified.wait(), 10)


# -- how many -------------------------------------------------------------------------------------


@pytest.fixture
def quota(listeners: Listeners) -> Callable[[int, int], None]:
    def set_quota(total: int, per_address: int) -> None:
        listeners._quota = lambda _: ConnectionQuota(total, per_address)

    return set_quota


async def test_the_listed_partitions_of_a_connection_are_bounded(
    listeners: Listeners,
) -> None:
    connection = listeners.connection("PLAINTEXT")
    for number in range(2 * MAX_LISTED_PARTITIONS):
        connection.session.offset_listed((bytes(16), number))
    assert len(connection.session.listed_partitions) == MAX_LISTED_PARTITIONS


async def test_connections_beyond_the_limit_wait_for_their_turn(
    connect: Callable, listeners: Listeners, quota: Callable
) -> None:
    quota(2, 100)
    first, second, third = [await connect() for _ in range(3)]
    third[1].write(framed(b"a3"))
    for reader, writer in (first, second):
        writer.write(framed(b"a1"))
        assert await receive(reader) == b"a1"
    assert len(listeners.connections) == 2
    first[1].close()
    assert await receive(third[0]) == b"a3"
    assert len(listeners.connections) == 2


async def test_listeners_share_the_limit(
    connect: Callable, listeners: Listeners, responses: Responses, quota: Callable
) -> None:
    quota(1, 100)
    port = await listeners.bind("OTHER", "127.0.0.1", 0)
    listeners.listen()
    accepting = asyncio.create_task(listeners._accept("OTHER", listeners._bound[-1].socket))
    first = await connect()
    first[1].write(framed(b"a1"))
    assert await receive(first[0]) == b"a1"
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(framed(b"a2"))
    for number in range(50):  # enough loop iterations to accept
        first[1].write(framed(b"a%d" % number))
        assert await receive(first[0]) == b"a%d" % number
    assert len(listeners.connections) == 1
    first[1].close()
    assert await receive(reader) == b"a2"
    writer.close()
    accepting.cancel()


async def test_connections_per_address_are_limited(connect: Callable, quota: Callable) -> None:
    quota(100, 2)
    first, second, third = [await connect() for _ in range(3)]
    assert await third[0].read() == b""
    for reader, writer in (first, second):
        writer.write(framed(b"a1"))
        assert await receive(reader) == b"a1"
    first[1].close()
    assert await first[0].read() == b""
    reader, writer = await connect()
    writer.write(framed(b"a4"))
    assert await receive(reader) == b"a4"


@pytest.fixture
def few_files() -> Iterator[int]:
    """Allow only the given number of additional open files."""
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    more = open_files.count() // 2 + 60
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files.count() + more, before[1]))
    yield more
    resource.setrlimit(resource.RLIMIT_NOFILE, before)


async def test_clients_leave_files_to_logs(
    connect: Callable, listeners: Listeners, responses: Responses, few_files: int
) -> None:
    """Excess clients wait until another client disconnects."""
    clients = [await connect() for _ in range(few_files // 2)]
    for _, writer in clients:
        writer.write(framed(b"a"))
    await quiet(responses)
    served = len(listeners.connections)
    assert 10 < served < len(clients)
    taken_by_the_others = len(clients) - served
    left = open_files.limit() - open_files.count() + taken_by_the_others
    assert left >= open_files.limit() // open_files.KEPT_SHARE - 2  # one is counted, one comes meanwhile
    for reader, writer in clients[:served]:
        assert await receive(reader) == b"a"
        writer.close()
    assert await receive(clients[served][0]) == b"a"


async def test_each_client_takes_one_file(connect: Callable) -> None:
    reader, writer = await connect()
    writer.write(framed(b"a"))
    await receive(reader)
    before = open_files.count()
    for _ in range(20):
        reader, writer = await connect()
        writer.write(framed(b"a"))
        await receive(reader)
    assert open_files.count() == before + 2 * 20, "the client's end is ours too"


async def test_a_name_is_bound_on_each_of_its_addresses(responses: Responses) -> None:
    listeners = Listeners(responses, LIMITS)
    port = await listeners.bind("PLAINTEXT", "", 0)
    listeners.listen()
    again = Listeners(responses, LIMITS)
    with pytest.raises(OSError, match="in use"):
        await again.bind("PLAINTEXT", "127.0.0.1", port)
    await again.close()
    await listeners.close()
