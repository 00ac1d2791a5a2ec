"""Plain frames and channels."""

import asyncio
from collections.abc import Callable
from typing import Any, NamedTuple

import pytest

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.transport import PeerUnavailable, ProtocolError
from kraft.server.transport.frames import BUFFER_SIZE, FramedSocket
from kraft.server.transport.server.channel import ServedChannel

SIZES = [1, 0, 300, BUFFER_SIZE - 5, BUFFER_SIZE - 4, BUFFER_SIZE - 3, 0, 2, 3 * BUFFER_SIZE, 7]


class Wire(asyncio.Transport):
    """Collects what is written, and feeds a protocol."""

    def __init__(self) -> None:
        self.written = b""

    def is_closing(self) -> bool:
        return False

    def get_protocol(self) -> asyncio.BaseProtocol:
        return asyncio.BaseProtocol()

    def set_protocol(self, protocol: Any) -> None:
        self._protocol = protocol

    def get_write_buffer_size(self) -> int:
        return len(self.written)

    def pause_reading(self) -> None:
        """Nothing is read by itself."""

    resume_reading = pause_reading

    def write(self, data: Any) -> None:
        self.written += data

    def feed(self, data: bytes, step: int) -> None:
        while data:
            buffer = self._protocol.get_buffer(-1)
            size = min(step, len(buffer), len(data))
            assert size
            buffer[:size] = data[:size]
            data = data[size:]
            self._protocol.buffer_updated(size)


def framed(received: Callable[[Any], None], max_frame: int = 1 << 20) -> tuple[FramedSocket, Wire]:
    wire = Wire()
    frames = FramedSocket(wire, max_frame, 1 << 20, pytest.fail)
    frames.start(received, sends_first=False)
    return frames, wire


@pytest.mark.parametrize("step", [3, 1000, BUFFER_SIZE - 1, 1 << 20])
def test_messages_arrive_whole_however_the_bytes_are_cut(step: int) -> None:
    sent = [(bytes(range(251)) * 200)[size % 7 :][:size] for size in SIZES]
    received = list[bytes]()
    frames, wire = framed(received.append)
    for message in sent:
        frames.post(message)
    wire.feed(wire.written, step)
    assert received == [message for message in sent if message]


async def test_a_frame_beyond_the_limit_ends_the_link_unread() -> None:
    received: list[bytes] = []
    frames, wire = framed(received.append, max_frame=3)
    for message in (b"abc", b"abcd", b"a"):
        frames.post(message)
    wire.feed(wire.written, 5)
    with pytest.raises(ProtocolError):
        await frames.ended()
    assert received == [b"abc"]


async def test_a_server_is_silent_until_the_client_has_sent_a_frame() -> None:
    frames, wire = framed(pytest.fail)
    await frames.pong()
    assert wire.written == b""
    wire.feed(bytes(4), 4)
    await frames.pong()
    assert wire.written == bytes(4)


async def test_messages_keep_their_order_while_the_socket_is_full() -> None:
    frames, wire = framed(pytest.fail)
    frames.pause_writing()
    assert all(map(frames.post, (b"a", b"b")))
    draining = asyncio.create_task(frames.drained())
    await asyncio.sleep(0)
    assert not draining.done()
    frames.resume_writing()
    await draining
    assert frames.post(b"c")
    assert wire.written.split(b"\0\0\0\1") == [b"", b"a", b"b", b"c"]


async def test_what_exceeds_the_limit_closes_the_link() -> None:
    wire = Wire()
    overflows = list[str]()
    frames = FramedSocket(wire, 100, 10, lambda: overflows.append("now"))
    frames.pause_writing()
    assert frames.post(b"x" * 11)
    assert overflows == []
    assert not frames.post(b"y")
    assert not frames.post(b"z")
    assert overflows == ["now"]
    await frames.drained()
    assert wire.written.endswith(b"x")


@pytest.mark.parametrize("end", [FramedSocket.close, FramedSocket.eof_received])
async def test_an_end_while_the_socket_is_full_ends_the_waiting(
    end: Callable[[FramedSocket], object],
) -> None:
    frames, _ = framed(pytest.fail)
    frames.pause_writing()
    draining = asyncio.create_task(frames.drained())
    await asyncio.sleep(0)
    end(frames)
    await draining
    assert not frames.post(b"a")


class Zeros(NamedTuple):
    """A slice of a file of zeros."""

    size: int
    position: int = 0

    @property
    def file(self) -> Any:
        return self

    def fileno(self) -> int:
        return -1

    def read_at(self, position: int, size: int) -> bytes:
        return bytes(size)

    def bytes(self) -> bytes:
        return self.read_at(0, self.size)


class Sender:
    """Answers a list of sizes with a message of each size."""

    def __init__(self) -> None:
        self.sizes: list[int] = []
        self.is_closed = asyncio.Event()

    def opened(self, channel: ServedChannel) -> Sender:
        self.channel = channel
        return self

    def received(self, data: memoryview) -> None:
        if not data:
            raise KafkaError(ErrorCode.INVALID_REQUEST)
        self.sizes += map(int, bytes(data).split())
        self.resume()

    def resume(self) -> None:
        while self.sizes and not self.channel.is_busy:
            self.channel.send(b"", [Zeros(self.sizes.pop(0))])

    def closed(self) -> None:
        self.is_closed.set()


async def opened(loopback: Any, method: str = "sizes") -> tuple[Any, Sender, Any, asyncio.Queue[Any]]:
    server = loopback.server()
    sender = Sender()
    got = asyncio.Queue[Any]()
    server.handlers.handle_channel("sizes", sender.opened)
    peer = await loopback.connect(await server.start("127.0.0.1", 0))
    channel = peer.open_channel(method, lambda data: got.put_nowait(len(data)), got.put_nowait)
    return server, sender, channel, got


async def test_a_channel_keeps_the_order_of_small_and_large_messages(loopback: Any) -> None:
    _, sender, channel, got = await opened(loopback)
    sizes = [1, 3_000_000, 2, *[1_000_000] * 12, 0]
    channel.send(" ".join(map(str, sizes)).encode())
    async with asyncio.timeout(loopback.timeout):
        assert [await got.get() for _ in sizes] == sizes
    channel.close()
    await loopback.soon(sender.is_closed)
    assert got.empty()
    assert loopback.bugs == []


@pytest.mark.parametrize(
    ("method", "data", "code"),
    [
        ("other", b"1", ErrorCode.UNSUPPORTED_VERSION),
        ("sizes", b"", ErrorCode.INVALID_REQUEST),
        ("sizes", b"no number", ErrorCode.UNKNOWN_SERVER_ERROR),
    ],
)
async def test_a_failed_channel_leaves_its_link(loopback: Any, method: str, data: bytes, code: int) -> None:
    server, sender, channel, got = await opened(loopback, method)
    channel.send(data)
    assert (await asyncio.wait_for(got.get(), loopback.timeout)).code is code
    assert sender.is_closed.is_set() == (method == "sizes")
    assert len(loopback.bugs) == (code is ErrorCode.UNKNOWN_SERVER_ERROR)
    assert server.links


async def test_both_ends_learn_of_a_lost_link(loopback: Any) -> None:
    server, sender, channel, got = await opened(loopback)
    channel.send(b"1 1000000000")
    async with asyncio.timeout(loopback.timeout):
        assert await got.get() == 1
        await server.close()
        assert isinstance(await got.get(), PeerUnavailable)
        await sender.is_closed.wait()
