"""The payloads of replies: file ranges, memory, and missing bytes."""

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from kraft.server.transport import CallResult, PeerUnavailable
from logstore.disk.storage import File, LocalStorage

DATA = bytes(range(256)) * 20_000


class Slice(NamedTuple):
    """A range of a file, as the log hands it out."""

    file: File
    position: int
    size: int

    def bytes(self) -> bytes:
        return self.file.read_at(self.position, self.size)


class MemoryFile:
    """A file without a descriptor."""

    def fileno(self) -> int:
        return -1

    def read_at(self, position: int, size: int) -> bytes:
        return DATA[position : position + size]


def real_file(directory: Path) -> Any:
    file = LocalStorage().open(f"{directory}/segment", create=True)
    file.write_at(0, DATA)
    return file


def memory_file(directory: Path) -> Any:
    return MemoryFile()


@pytest.mark.parametrize("make", [real_file, memory_file])
async def test_slices_of_files_and_memory_arrive_in_order(
    loopback: Any, tmp_path: Path, make: Callable[[Path], Any]
) -> None:
    file = make(tmp_path)
    server = loopback.server()
    parts = [
        Slice(file, 100, 3_000_000),
        b"between",
        Slice(file, 0, 0),
        Slice(file, 5, 1),
        Slice(file, 7, 70_000),
    ]
    server.handlers.handle("fetch", lambda link, value: CallResult({"epoch": 4}, parts))
    peer = await loopback.connect(await server.start("127.0.0.1", 0))
    reply = await peer.call("fetch", None, timeout=10)
    assert reply.value == {"epoch": 4}
    expected = DATA[100:3_000_100] + b"between" + DATA[5:6] + DATA[7:70_007]
    assert bytes(reply.payload) == expected


@pytest.mark.parametrize("name", ["asyncio", "uvloop"])
def test_both_event_loops_send_files_and_memory(loopback_class: Any, tmp_path: Path, name: str) -> None:
    file = real_file(tmp_path)
    parts = [Slice(file, 3, 2_000_000), b"between", Slice(MemoryFile(), 9, 100_000)]

    async def fetch() -> None:
        loopback = loopback_class()
        server = loopback.server()
        server.handlers.handle("fetch", lambda link, value: CallResult(None, parts))
        peer = await loopback.connect(await server.start("127.0.0.1", 0))
        reply = await peer.call("fetch", None, timeout=10)
        assert bytes(reply.payload) == DATA[3:2_000_003] + b"between" + DATA[9:100_009]
        await loopback.close()

    run = asyncio.run if name == "asyncio" else pytest.importorskip("uvloop").run
    run(fetch())


async def test_a_reply_without_payload_is_a_reply(loopback: Any) -> None:
    server = loopback.server()
    server.handlers.handle("fetch", lambda link, value: CallResult(None))
    peer = await loopback.connect(await server.start("127.0.0.1", 0))
    assert await peer.call("fetch", None, timeout=5) == (None, b"")


async def test_a_call_fails_when_its_link_is_lost(loopback: Any) -> None:
    server = loopback.server()
    began = asyncio.Event()

    def never(link: Any, value: Any) -> asyncio.Future[CallResult]:
        began.set()
        return asyncio.get_running_loop().create_future()

    server.handlers.handle("never", never)
    peer = await loopback.connect(await server.start("127.0.0.1", 0))
    call = asyncio.create_task(peer.call("never", None, timeout=60))
    await loopback.soon(began)
    server.links[0].close()
    with pytest.raises(PeerUnavailable):
        async with asyncio.timeout(loopback.timeout):
            await call


class WatchedFile(NamedTuple):
    """A real file that calls `on_use` before each access."""

    file: File
    on_use: Callable[[], object]

    def fileno(self) -> int:
        self.on_use()
        return self.file.fileno()

    def read_at(self, position: int, size: int) -> bytes:
        self.on_use()
        return self.file.read_at(position, size)


def interrupted(file: File, event: Callable[[], None]) -> Any:
    """The file; `event` happens one pass of the loop after an access."""
    return WatchedFile(file, lambda: asyncio.get_running_loop().call_soon(event))


async def test_a_topic_deleted_during_the_reply_fails_the_call_at_once(loopback: Any, tmp_path: Path) -> None:
    """A small file.delete.delay.ms closes the file early. The other partitions wait for this call."""
    file = real_file(tmp_path)
    server = loopback.server()
    deleted = interrupted(file, file.close)
    server.handlers.handle("fetch", lambda link, value: CallResult(None, [Slice(deleted, 0, len(DATA))]))
    peer = await loopback.connect(await server.start("127.0.0.1", 0))
    with pytest.raises(PeerUnavailable):
        await peer.call("fetch", None, timeout=10)


async def test_a_link_lost_during_the_reply_leaves_no_descriptor_in_the_loop(
    loopback: Any, tmp_path: Path
) -> None:
    """The next connection gets the same descriptor number, which the loop then fails to watch."""
    server = loopback.server()
    descriptors = list[int]()

    @server.app.on_response_prepare.append
    async def note(request: Any, response: Any) -> None:
        descriptors.append(request.transport.get_extra_info("socket").fileno())

    peer = await loopback.connect(await server.start("127.0.0.1", 0))
    file = real_file(tmp_path)
    file.truncate(1 << 28)
    cut = interrupted(file, server.links[0].close)
    server.handlers.handle("fetch", lambda link, value: CallResult(None, [Slice(cut, 0, 1 << 28)]))
    with pytest.raises(PeerUnavailable):
        await peer.call("fetch", None, timeout=10)
    await loopback.close()
    assert not any(map(asyncio.get_running_loop().remove_writer, descriptors))


async def test_small_slices_share_a_pass_of_the_loop(loopback: Any, tmp_path: Path) -> None:
    """Each pass takes milliseconds on a busy leader, and producers wait for the whole reply."""
    server = loopback.server()
    passes = 0
    used_in = set[int]()
    file: Any = WatchedFile(real_file(tmp_path), lambda: used_in.add(passes))
    slices = [Slice(file, start, 6000) for start in range(0, 1_200_000, 6000)]
    server.handlers.handle("fetch", lambda link, value: CallResult(None, slices))
    peer = await loopback.connect(await server.start("127.0.0.1", 0))
    call = asyncio.create_task(peer.call("fetch", None, timeout=10))
    while not call.done():
        await asyncio.sleep(0)
        passes += 1
    assert bytes(call.result().payload) == DATA[:1_200_000]
    assert len(used_in) < len(slices) / 4
