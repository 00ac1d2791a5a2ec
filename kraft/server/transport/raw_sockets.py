"""Waits on non-blocking sockets that no transport owns.

Each function waits until its socket is readable, and then acts without another wait. A cancellation thus
never drops a result. `loop.sock_accept` drops a connection that arrives in the same pass as a cancellation.
"""

import asyncio
import contextlib
import socket


async def next_connection(listening: socket.socket) -> tuple[socket.socket, str]:
    """Accept a connection. Returns its non-blocking socket and the caller's host. Raises OSError."""
    while True:
        with contextlib.suppress(BlockingIOError):
            connection, address = listening.accept()
            connection.setblocking(False)
            return connection, address[0]
        await _until_readable(listening.fileno())


async def first_byte(connection: socket.socket) -> bytes:
    """Wait for the first byte, and leave the byte unread. Empty if the caller closes first."""
    while True:
        with contextlib.suppress(BlockingIOError):
            return connection.recv(1, socket.MSG_PEEK)
        await _until_readable(connection.fileno())


async def _until_readable(descriptor: int) -> None:
    loop = asyncio.get_running_loop()
    readable = asyncio.Event()
    loop.add_reader(descriptor, readable.set)
    try:
        await readable.wait()
    finally:
        loop.remove_reader(descriptor)
