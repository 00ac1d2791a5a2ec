"""The message for an address that cannot be bound."""

import asyncio
import socket
from functools import partial

import pytest

from kraft.process.bind_errors import bind_failure
from kraft.server.binding import bind_host


async def test_a_port_in_use_reads_the_same_from_a_node_and_from_asyncio():
    with socket.create_server(("127.0.0.1", 0)) as taken:
        for bind in bind_host, partial(asyncio.get_running_loop().create_server, asyncio.Protocol):
            with pytest.raises(OSError, match="in use") as raised:
                await bind(*taken.getsockname())
            assert bind_failure("a:1", raised.value) == "cannot listen on a:1: address already in use"


@pytest.mark.parametrize(
    ("cause", "reason"),
    [
        (socket.gaierror(-2, "Name or service not known"), "name or service not known"),
        (socket.gaierror(8, "nodename nor servname provided"), "nodename nor servname provided"),  # macOS
        (OSError("no address"), "no address"),
        (UnicodeError("label too long"), "label too long"),
        ("A and B both use port 1", "A and B both use port 1"),
    ],
)
def test_a_cause_without_a_system_error_number_keeps_its_words(cause, reason):
    assert bind_failure("a:1", cause) == f"cannot listen on a:1: {reason}"
