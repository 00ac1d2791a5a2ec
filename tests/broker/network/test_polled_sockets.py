"""A pass of the event loop reads a bounded number of sockets, however many clients act at once."""

import asyncio
import socket

import pytest

from kraft.server.broker.network import polled_sockets
from kraft.server.broker.network.connection import ClientConnection, SharedByConnections
from kraft.server.broker.network.connection_limits import ConnectionLimits
from kraft.server.broker.network.request_memory import RequestMemory

CLIENTS = 60


async def most_in_one_pass(count):
    most = 0
    for _ in range(10 * CLIENTS):
        before = count()
        await asyncio.sleep(0)
        most = max(most, abs(count() - before))
    return most


async def send_and_leave_together():
    requests = []
    clients = []
    shared = SharedByConnections(float, RequestMemory())

    def connection():
        return ClientConnection("A", lambda *_: requests.append(1), ConnectionLimits(), shared)

    with socket.create_server(("127.0.0.1", 0)) as server:
        for _ in range(CLIENTS):
            clients.append(socket.create_connection(server.getsockname()))
            await asyncio.get_running_loop().connect_accepted_socket(connection, server.accept()[0])
    for client in clients:
        client.send(b"\0\0\0\1x")
    assert await most_in_one_pass(requests.__len__) <= 8
    assert len(requests) == CLIENTS
    for client in clients:
        client.close()
    assert await most_in_one_pass(shared.open.__len__) <= 8
    assert not shared.open


@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
def test_clients_that_send_or_leave_together_are_read_a_few_at_a_time(loop, monkeypatch):
    monkeypatch.setattr(polled_sockets, "MAX_POLLED", 8)
    with asyncio.Runner(loop_factory=pytest.importorskip(loop).new_event_loop) as runner:
        runner.run(send_and_leave_together())
