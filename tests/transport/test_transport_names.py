"""Names that take long to resolve."""

import asyncio
import socket
import threading
from collections.abc import Iterator
from typing import Any

import pytest

from kraft.server.transport import Limits, PeerOptions
from kraft.server.transport.client.names import SharedLookupResolver


class SlowNames:
    """The system's resolver, which answers for names that end in `.slow` when `released` is set."""

    def __init__(self) -> None:
        self.asked: list[str] = []
        self.released = threading.Event()
        self._resolve = socket.getaddrinfo

    def __call__(self, host: Any, port: Any, *arguments: Any, **options: Any) -> Any:
        if not str(host).endswith(".slow"):
            return self._resolve(host, port, *arguments, **options)
        self.asked.append(host)
        self.released.wait(60)
        return self._resolve("127.0.0.1", port, *arguments, **options)


@pytest.fixture
def slow_names(monkeypatch: pytest.MonkeyPatch) -> Iterator[SlowNames]:
    names = SlowNames()
    monkeypatch.setattr(socket, "getaddrinfo", names)
    yield names
    names.released.set()


async def test_a_peer_whose_name_takes_longer_than_a_dial_is_reached(
    loopback: Any, slow_names: SlowNames
) -> None:
    port = await loopback.server().start("127.0.0.1", 0)
    up = asyncio.Event()
    given_up = 0
    peer = loopback.peer(port, PeerOptions(limits=Limits(dead_after=0.1)), on_up=up.set)
    peer.address = ("one.slow", port)
    dial = peer._dial

    async def counted() -> Any:
        nonlocal given_up
        try:
            return await dial()
        finally:
            given_up += 1
            if given_up == 3:
                slow_names.released.set()

    peer._dial = counted
    peer.start()
    await loopback.soon(up)
    assert given_up > 3
    assert slow_names.asked == ["one.slow"]


async def test_abandoned_look_ups_keep_nobody_waiting(slow_names: SlowNames) -> None:
    looking = [asyncio.ensure_future(SharedLookupResolver().resolve(f"{n}.slow")) for n in range(100)]
    await asyncio.sleep(0)
    for each in looking:
        each.cancel()
    await asyncio.wait(looking)
    assert await asyncio.to_thread(lambda: "done") == "done"


async def test_a_name_without_an_address_is_an_os_error() -> None:
    with pytest.raises(OSError):
        await SharedLookupResolver().resolve("no-such-name.invalid")


async def test_every_address_of_a_name_is_returned() -> None:
    found = await SharedLookupResolver().resolve("localhost", 80, socket.AF_INET)
    assert [(each["host"], each["port"], each["hostname"]) for each in found] == [
        ("127.0.0.1", 80, "localhost")
    ]
