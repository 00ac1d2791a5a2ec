"""Large messages are split into parts: reassembly, interleaving and limits."""

import asyncio
import tracemalloc
from typing import Any

import pytest

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.transport import CallResult, Limits, Link, PeerOptions, ProtocolError
from kraft.server.transport.messages import Kind, LinkMessage, decode
from kraft.server.transport.parts import Parts, PartsSender, Reassembly
from tests.transport.test_transport_frames import framed

SMALL = Limits(max_header=1000, max_payload=1000, whole=100, part=40)


class CountedFile:
    """A file of zeros that counts how often it is read; the last `missing` bytes were removed."""

    def __init__(self, size: int, missing: int = 0) -> None:
        self.position = 0
        self.size = size
        self._end = size - missing
        self.reads = 0

    @property
    def file(self) -> CountedFile:
        return self

    def fileno(self) -> int:
        return -1

    def read_at(self, position: int, size: int) -> bytes:
        self.reads += 1
        return bytes(max(0, min(size, self._end - position)))

    def bytes(self) -> bytes:
        return self.read_at(0, self.size)


async def first_reads(peer: Any, timeout: float) -> int:
    """The first count of reads above zero. A pause between the calls would let the server read on."""
    reads = 0
    while not reads:
        reads = (await peer.call("reads", None, timeout=timeout)).value
    return reads


async def test_a_large_request_and_its_reply_arrive_whole(loopback: Any) -> None:
    server = loopback.server()
    server.handlers.handle("echo", lambda link, value: CallResult(value, [value, b"end"]))
    peer = await loopback.connect(await server.start("127.0.0.1", 0))
    value = bytes(range(256)) * 20_000
    reply = await peer.call("echo", value, timeout=loopback.timeout)
    assert reply.value == value
    assert reply.payload == value + b"end"


async def test_a_peer_without_an_incarnation_gets_large_messages_whole(loopback: Any) -> None:
    """The controllers of a takeover have none."""
    server = loopback.server()
    file = CountedFile(17 << 20)
    server.handlers.handle("large", lambda link, value: CallResult(len(value), [file]))
    peer = await loopback.connect(await server.start("127.0.0.1", 0), PeerOptions())
    reply = await peer.call("large", bytes(17 << 20), timeout=loopback.timeout)
    assert (reply.value, len(reply.payload)) == (17 << 20, 17 << 20)
    assert file.reads <= 1


async def test_a_small_call_does_not_wait_for_a_large_reply(loopback: Any) -> None:
    parts = 400
    file = CountedFile(parts * Limits().part)
    server = loopback.server()
    server.handlers.handle("large", lambda link, value: CallResult(None, [file]))
    server.handlers.handle("reads", lambda link, value: CallResult(file.reads))
    peer = await loopback.connect(await server.start("127.0.0.1", 0))
    large = asyncio.ensure_future(peer.call("large", None, timeout=loopback.timeout))
    reads = await first_reads(peer, loopback.timeout)
    assert reads < parts / 2
    assert len((await large).payload) == file.size


async def test_nothing_more_is_read_for_a_caller_that_gave_up(loopback: Any) -> None:
    file = CountedFile(4000 * Limits().part)
    server = loopback.server()
    server.handlers.handle("large", lambda link, value: CallResult(None, [file]))
    server.handlers.handle("reads", lambda link, value: CallResult(file.reads))
    peer = await loopback.connect(await server.start("127.0.0.1", 0))
    large = asyncio.ensure_future(peer.call("large", None, timeout=loopback.timeout))
    await first_reads(peer, loopback.timeout)
    large.cancel()
    with pytest.raises(asyncio.CancelledError):
        await large
    reads = [(await peer.call("reads", None, timeout=loopback.timeout)).value for _ in range(5)]
    assert reads[1] == reads[4] < 4000


async def test_a_caller_that_gives_up_while_the_socket_is_full_leaves_the_link_as_it_is() -> None:
    (outbox, _) = framed(pytest.fail)
    failures = list[Exception]()
    outbox.pause_writing()
    sender = PartsSender(outbox, failures.append)
    outbox.post(b"a small one")
    sender.post(Parts(1, bytes(200), (), SMALL))
    await asyncio.sleep(0)
    sender.forget(1)
    outbox.resume_writing()
    await outbox.drained()
    await asyncio.sleep(0)
    sender.post(Parts(2, bytes(200), (), SMALL))
    await asyncio.sleep(0)
    assert failures == []


async def test_a_reply_that_cannot_be_completed_closes_its_link_alone(loopback: Any) -> None:
    server = loopback.server()
    down = asyncio.Event()
    server.handlers.handle("large", lambda link, value: CallResult(None, [CountedFile(2_000_000, missing=1)]))
    port = await server.start("127.0.0.1", 0)
    peer = await loopback.connect(port, on_down=down.set)
    with pytest.raises(Exception, match="lost"):
        await peer.call("large", None, timeout=loopback.timeout)
    await loopback.soon(down)
    assert (await loopback.connect(port)).connected
    assert loopback.bugs == []


async def test_a_request_beyond_every_limit_is_refused_where_it_is_made(loopback: Any) -> None:
    def never(link: Link, value: Any) -> CallResult:
        raise AssertionError

    server = loopback.server()
    server.handlers.handle("never", never)
    port = await server.start("127.0.0.1", 0)
    peer = await loopback.connect(port, PeerOptions(limits=Limits(max_header=1000)))
    with pytest.raises(KafkaError) as refused:
        await peer.call("never", bytes(1000), timeout=5)
    assert refused.value.code is ErrorCode.INVALID_REQUEST


def test_parts_have_the_size_that_was_asked_for_and_make_the_message() -> None:
    head = b"h" * 30
    payload = [b"a" * 100, CountedFile(50)]
    parts = Parts(5, head, payload, SMALL)
    assembly = Reassembly(SMALL)
    sizes = []
    whole = None
    while (data := parts.next()) is not None:
        assert whole is None
        message = decode(data, SMALL)
        sizes.append(len(message.payload))
        whole = assembly.take(message)
    assert whole == head + b"a" * 100 + bytes(50)
    assert max(sizes) == 40


@pytest.mark.parametrize(
    ("size", "payload"),
    [(2005, b"x"), (-1, b"x"), ("name", b"x"), (0, b""), (10, b""), (10, b"x" * 11)],
)
def test_a_part_that_breaks_the_rules_is_refused(size: Any, payload: bytes) -> None:
    with pytest.raises(ProtocolError):
        Reassembly(SMALL).take(LinkMessage(Kind.PART, 1, size, None, payload))


def test_a_part_that_changes_its_mind_about_the_size_is_refused() -> None:
    assembly = Reassembly(SMALL)
    assert assembly.take(LinkMessage(Kind.PART, 1, 10, None, b"x")) is None
    with pytest.raises(ProtocolError):
        assembly.take(LinkMessage(Kind.PART, 1, 11, None, b"x"))


def test_there_is_a_limit_to_unfinished_messages() -> None:
    limits = Limits(calls_per_link=2)
    assembly = Reassembly(limits)
    for id_ in range(2):
        assert assembly.take(LinkMessage(Kind.PART, id_, 10, None, b"x")) is None
    with pytest.raises(ProtocolError):
        assembly.take(LinkMessage(Kind.PART, 2, 10, None, b"x"))
    assembly.forget(0)
    assert assembly.take(LinkMessage(Kind.PART, 2, 10, None, b"x")) is None


def test_the_first_part_does_not_allocate_the_whole_message() -> None:
    """Clearing the memory of a large record at once would hold the event loop."""
    tracemalloc.start()
    try:
        Reassembly(Limits()).take(LinkMessage(Kind.PART, 0, 100_000_000, None, b"x"))
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 10_000_000
