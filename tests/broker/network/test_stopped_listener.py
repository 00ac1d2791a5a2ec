"""A listener that stops closes the connection that it was accepting."""

import asyncio
import gc
import socket
import warnings

import pytest

from kraft.server.broker.network.connection_limits import ConnectionLimits
from kraft.server.broker.network.listener import Listeners


async def passes_of_the_loop(count: int) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


async def stop_while_a_client_connects(passes: int) -> None:
    listeners = Listeners(lambda *_: None, ConnectionLimits(max_frame=1000, max_in_flight=1, max_idle=-1))
    port = await listeners.bind("PLAINTEXT", "127.0.0.1", 0)
    listeners.listen()
    accepting = asyncio.create_task(listeners.accept())
    await passes_of_the_loop(5)
    with socket.create_connection(("127.0.0.1", port)):
        await passes_of_the_loop(passes)
        accepting.cancel()
        await asyncio.wait([accepting])
        await listeners.close()
        await passes_of_the_loop(5)


@pytest.mark.parametrize("passes", range(8))
async def test_no_socket_is_dropped_in_any_pass_after_a_client_connects(passes: int) -> None:
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always", ResourceWarning)
        await stop_while_a_client_connects(passes)
        gc.collect()
    assert [str(each.message) for each in caught] == []
