"""A passed socket stays open in its sender until the receipt, and no longer."""

import asyncio
import socket
from contextlib import closing

import pytest

from kraft.system import children
from kraft.system.passed_sockets import ChildConnector


@pytest.mark.parametrize("is_received", [True, False])
async def test_the_senders_copy_lasts_until_the_child_has_the_socket_or_ends(monkeypatch, is_received):
    sent = []
    send = children.send_socket
    monkeypatch.setattr(children, "send_socket", lambda *given: (sent.append(given[1]), send(*given)))
    control, of_child = socket.socketpair()
    with of_child, closing(ChildConnector(None, control)) as connector, connector.connect() as ours:
        assert sent[0].fileno() >= 0
        (children.receive_socket(of_child) if is_received else of_child).close()
        ours.setblocking(False)
        assert await asyncio.get_running_loop().sock_recv(ours, 1) == b""
        assert sent[0].fileno() < 0
