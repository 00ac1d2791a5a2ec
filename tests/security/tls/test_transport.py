"""Requests, responses, flow control and limits under TLS, over real sockets, on both event loops."""

import asyncio
import contextlib
import functools
import random
import socket
import ssl
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from pathlib import Path
from typing import Any

import pytest

from kraft.launch.local_cluster import HOST
from kraft.server.broker.network import polled_sockets, tls_handshakes, tls_transport
from kraft.server.broker.network.connection import ClientConnection
from kraft.server.broker.network.connection_limits import ConnectionLimits
from kraft.server.broker.network.connection_quota import ConnectionQuota
from kraft.server.broker.network.flow_control import Pause
from kraft.server.broker.network.listener import Listeners, ListenerSecurity
from kraft.server.broker.network.outgoing import PIECE, ResponsePart
from kraft.server.security.audit import AuditLog
from kraft.server.security.tls.node_tls import NodeTls
from logstore.disk.storage import LocalStorage
from logstore.segments.slices import LogSlice
from tests.security.tls.conftest import Log
from tests.security.tls.support import TIMEOUT, connected, context_of, tls_config
from tests.waiting import until

Handler = Callable[[ClientConnection, memoryview], Sequence[ResponsePart] | None]
BYTES = random.Random(1).randbytes(6_000_000)
HALF_A_HELLO = bytes.fromhex("1603010200010001fc0303")


def on_both_loops(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    @functools.wraps(test)
    def run(**fixtures: Any) -> None:
        with asyncio.Runner(loop_factory=fixtures["new_loop"]) as runner:
            runner.run(asyncio.wait_for(test(**fixtures), 2 * TIMEOUT))

    return run


@pytest.fixture(params=["asyncio", "uvloop"])
def new_loop(request: pytest.FixtureRequest, log: Log) -> Callable[[], asyncio.AbstractEventLoop]:
    return pytest.importorskip(request.param).new_event_loop


def framed(body: bytes) -> bytes:
    return len(body).to_bytes(4) + body


def echo(_connection: ClientConnection, frame: memoryview) -> list[ResponsePart]:
    return [bytes(frame)]


@contextlib.asynccontextmanager
async def serving(
    directory: Path, handler: Handler, connections: int = 100
) -> AsyncIterator[tuple[Listeners, int]]:
    config = tls_config(directory, {})
    security = ListenerSecurity(
        config.network.protocols, NodeTls(config), AuditLog(["logins"], 100, time.monotonic)
    )
    listeners = Listeners(
        handler, ConnectionLimits(), lambda _: ConnectionQuota(total=connections), security=security
    )
    port = await listeners.bind("SSL", HOST, 0)
    listeners.listen()
    accepting = asyncio.create_task(listeners.accept())
    try:
        yield listeners, port
    finally:
        accepting.cancel()
        await asyncio.wait([accepting])
        await listeners.close()
        for connection in tuple(listeners.connections):
            connection.abort()
        await until(lambda: not listeners.connections)


def blocking_client(port: int) -> ssl.SSLSocket:
    return context_of().wrap_socket(socket.create_connection((HOST, port), TIMEOUT), server_hostname=HOST)


@on_both_loops
async def test_pipelined_requests_of_any_size_come_back(tmp_path: Path, new_loop: Any) -> None:
    sizes = [1, 16_379, 16_380, 16_381, 65_536, PIECE + 1, 5_000_000, *range(1, 300), 262_144, 1]
    expected = b"".join(BYTES[:size] for size in sizes)
    async with serving(tmp_path, echo) as (_, port), connected(port, context_of()) as (reader, writer):
        for size in sizes:
            writer.write(framed(BYTES[:size]))
        assert await reader.readexactly(len(expected)) == expected


@on_both_loops
async def test_clients_that_displace_each_others_sockets_get_all_responses(tmp_path, new_loop, monkeypatch):
    monkeypatch.setattr(polled_sockets, "MAX_POLLED", 4)
    bodies = [BYTES[:size] for size in (1, 16_381, 700_000, *range(1, 300), 262_144, 1)]

    async def client():
        async with connected(port, context_of()) as (reader, writer):
            writer.writelines(map(framed, bodies))
            for body in bodies:
                assert await reader.readexactly(len(body)) == body

    async with serving(tmp_path, echo) as (_, port):
        await asyncio.gather(*(client() for _ in range(10)))


@pytest.mark.parametrize("missing", [0, 1])
@on_both_loops
async def test_slices_are_encrypted_and_wait_in_their_file(
    tmp_path: Path, new_loop: Any, missing: int
) -> None:
    file = LocalStorage().open(f"{tmp_path}/segment", create=True)
    file.write_at(0, BYTES[: len(BYTES) - missing])
    cuts = [(0, 1000), (5, 5_000_000), (7, 40_000), (5, 5_000_000), (0, len(BYTES))]
    parts = [part for start, size in cuts for part in (b"|", LogSlice(file, start, size, 1))]
    expected = b"".join(b"|" + BYTES[start : start + size] for start, size in cuts)
    with contextlib.closing(file):
        async with (
            serving(tmp_path, lambda *_: parts) as (listeners, port),
            connected(port, context_of()) as client,
        ):
            client[1].write(framed(b"?"))
            await until(lambda: any(each.unread > 1000 for each in listeners.connections))
            assert next(iter(listeners.connections)).unread < 2 * PIECE
            if missing:
                with pytest.raises((asyncio.IncompleteReadError, ConnectionError)):
                    await client[0].readexactly(len(expected))
            else:
                assert await client[0].readexactly(len(expected)) == expected


@pytest.mark.parametrize("says_goodbye", [False, True])
@pytest.mark.parametrize("size", [10, 100_000])
@on_both_loops
async def test_held_requests_are_served_after_the_client_has_closed(
    tmp_path: Path, new_loop: Any, size: int, *, says_goodbye: bool
) -> None:
    """A producer with acks=0 sends and closes."""
    served: list[bytes] = []
    requests = [BYTES[number : number + size] for number in range(40)]

    def hold(connection: ClientConnection, frame: memoryview) -> None:
        served.append(bytes(frame))
        connection.pause(Pause.LONG_REQUEST)
        asyncio.get_running_loop().call_soon(connection.resume, Pause.LONG_REQUEST)

    def send_and_close(port: int) -> None:
        with blocking_client(port) as client:
            client.sendall(b"".join(map(framed, requests)))
            if says_goodbye:
                client.unwrap()

    async with serving(tmp_path, hold) as (listeners, port):
        await asyncio.to_thread(send_and_close, port)
        await until(lambda: served and not listeners.connections)
    assert served == requests


@on_both_loops
async def test_a_paused_connection_leaves_the_bytes_in_the_socket(tmp_path: Path, new_loop: Any) -> None:
    def pause(connection: ClientConnection, _frame: memoryview) -> None:
        connection.pause(Pause.LONG_REQUEST)

    def send_until_blocked(port: int) -> int:
        with blocking_client(port) as client:
            client.settimeout(0.1)
            for count in range(100):
                try:
                    client.sendall(framed(b"?") + framed(BYTES[:1_000_000]))
                except TimeoutError:
                    return count
        return 100

    async with serving(tmp_path, pause) as (listeners, port):
        assert await asyncio.to_thread(send_until_blocked, port) < 20
        await until(lambda: listeners.connections)
        (connection,) = listeners.connections
        transport = vars(connection)["_transport"]
        assert len(transport._unfed) + transport._incoming.pending < 20_000
        connection.abort()
        connection.resume(Pause.LONG_REQUEST)


@on_both_loops
async def test_decryption_goes_on_in_the_next_turn(
    tmp_path: Path, new_loop: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tls_transport, "SLICE", 1000)
    monkeypatch.setattr(tls_transport, "TURN", 0.0)  # each turn is over before its first slice
    async with serving(tmp_path, echo) as (_, port), contextlib.AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(connected(port, context_of())) for _ in range(3)]
        for number, (_, writer) in enumerate(clients):
            writer.write(framed(BYTES[number:][:300_000]))
        for number, (reader, _) in enumerate(clients):
            assert await reader.readexactly(300_000) == BYTES[number:][:300_000]


@on_both_loops
async def test_a_damaged_record_ends_the_connection(tmp_path: Path, new_loop: Any, log: Log) -> None:
    def send_damaged(port: int) -> None:
        with blocking_client(port) as client, contextlib.suppress(OSError):
            socket.socket.sendall(client, bytes.fromhex("1703030020") + bytes(32))
            assert not client.recv(1)

    async with serving(tmp_path, echo) as (_, port):
        await asyncio.to_thread(send_damaged, port)
        (line,) = await log.until("audit.login_failed")
    assert line["reason"].endswith(("bad record mac", "record layer failure"))  # by the version of OpenSSL


@on_both_loops
async def test_half_a_handshake_ends_and_frees_its_place(
    tmp_path: Path, new_loop: Any, log: Log, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with serving(tmp_path, echo, connections=1) as (listeners, port):
        pending = vars(listeners)["_handshakes"].pending
        async with connected(port, None):
            await until(lambda: pending)  # a health check, which is not logged
        await until(lambda: not pending)
        with monkeypatch.context() as patch:
            patch.setattr(tls_handshakes, "TIMEOUT", 0.05)
            async with connected(port, None) as (reader, writer):
                writer.write(HALF_A_HELLO)
                with contextlib.suppress(ConnectionError):
                    assert await reader.read() == b""
                peer = f"{HOST}:{writer.get_extra_info('sockname')[1]}"
        async with connected(port, context_of()) as (reader, writer):
            writer.write(framed(b"?"))
            assert await reader.read(1) == b"?"
    assert [(each["peer"], each["reason"]) for each in log.of("audit.login_failed")] == [
        (peer, "no handshake within 0.05 s")
    ]


@on_both_loops
async def test_slow_handshakes_give_way(
    tmp_path: Path, new_loop: Any, log: Log, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tls_handshakes, "MAX_PENDING", 3)
    monkeypatch.setattr(tls_handshakes, "CONTENDED_TIMEOUT", 0.05)
    async with serving(tmp_path, echo) as (listeners, port), contextlib.AsyncExitStack() as stack:
        for _ in range(3):
            (await stack.enter_async_context(connected(port, None)))[1].write(HALF_A_HELLO)
        await until(lambda: len(vars(listeners)["_handshakes"].pending) == 3)
        async with connected(port, context_of()) as (reader, writer):
            writer.write(framed(b"?"))
            assert await reader.read(1) == b"?"
    assert "too slow" in log.of("audit.login_failed")[0]["reason"]
