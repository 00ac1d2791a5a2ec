"""Options, pairs and error texts of sockets."""

import asyncio
import errno
import os
import socket
import sys
from collections.abc import Callable
from typing import Any, Final

KEEPALIVE_IDLE_OPTION: Final[int | None] = getattr(
    socket, "TCP_KEEPIDLE", getattr(socket, "TCP_KEEPALIVE", None)
)
"""The option for the seconds before the first keep-alive probe."""

_SOCKET_ERRORS: Final = {
    errno.EADDRINUSE: "Address already in use",
    errno.EADDRNOTAVAIL: "Cannot assign requested address",
    errno.ECONNABORTED: "Software caused connection abort",
    errno.ECONNREFUSED: "Connection refused",
    errno.ECONNRESET: "Connection reset by peer",
    errno.EHOSTUNREACH: "No route to host",
    errno.ENETUNREACH: "Network is unreachable",
    errno.ETIMEDOUT: "Connection timed out",
}
"""Linux's words for the errors that have other numbers, and no text, in Windows' C runtime."""


def error_text(number: int) -> str:
    """The text of a socket's error number."""
    if sys.platform == "win32" and number >= errno.WSABASEERR:
        return _SOCKET_ERRORS.get(number, f"Winsock error {number}")
    return os.strerror(number)


def ignore_old_connections(listener: socket.socket, *, ignore: bool = True) -> None:
    """Let a socket take a port on which connections of an earlier process linger.

    Windows allows that anyway. There, SO_REUSEADDR would take the port of a running server.
    """
    if sys.platform != "win32":
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, ignore)


def native_pair(find: Callable[[str, str], Any]) -> tuple[Any, Any]:
    """Two connected sockets that belong to no greenlet. `find` gives a module's name as before gevent."""
    if sys.platform == "win32":  # has no pairs of its own
        native = find("_socket", "socket")
        first, second = (native(fileno=end.detach()) for end in socket.socketpair())
    else:
        first, second = find("_socket", "socketpair")(socket.AF_UNIX)
    return first, second


async def connect_pair_end[P: asyncio.BaseProtocol](make: Callable[[], P], end: socket.socket) -> P:
    """Give one end of `socket.socketpair` a transport, and return its protocol."""
    loop = asyncio.get_running_loop()
    if sys.platform == "win32":
        return (await loop.create_connection(make, sock=end))[1]
    return (await loop.create_unix_connection(make, sock=end))[1]
