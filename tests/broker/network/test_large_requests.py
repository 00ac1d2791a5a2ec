"""Large requests that arrive together leave the event loop to other connections."""

import asyncio
import itertools
import socket

from kafkawire.messages import LONG_REQUEST
from kraft.server.broker.network.connection import ClientConnection
from kraft.server.broker.network.connection_limits import ConnectionLimits
from kraft.server.broker.network.listener import Listeners


async def test_one_slow_large_request_ends_the_turn() -> None:
    loop = asyncio.get_running_loop()
    order: asyncio.Queue[str] = asyncio.Queue()

    def dispatch(connection: ClientConnection, frame: memoryview) -> None:
        order.put_nowait("request")
        loop.call_soon(order.put_nowait, "others")

    listeners = Listeners(dispatch, ConnectionLimits(), now=itertools.count().__next__)
    port = await listeners.bind("PLAINTEXT", "127.0.0.1", 0)
    listeners.listen()
    with socket.create_connection(("127.0.0.1", port)) as client:
        client.sendall((LONG_REQUEST.to_bytes(4) + bytes(LONG_REQUEST)) * 4)
        accepting = asyncio.create_task(listeners.accept())
        seen = [await order.get() for _ in range(8)]
    accepting.cancel()
    await listeners.close()
    assert seen == ["request", "others"] * 4
