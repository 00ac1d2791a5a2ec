"""Binds the sockets of one listener, for clients or for nodes."""

import asyncio
import contextlib
import errno
import socket
from collections.abc import Sequence
from typing import Final

from kraft.system.sockets import ignore_old_connections

_UNAVAILABLE: Final = frozenset({errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL})
"""A name may resolve to an IPv6 address on a machine without IPv6."""
_ATTEMPTS: Final = 5
LOOPBACKS: Final = ((socket.AF_INET, ("127.0.0.1", 0)), (socket.AF_INET6, ("::1", 0)))
"""The addresses of `localhost`. A client may use either, whatever this machine's hosts file says."""


async def bind_host(host: str, port: int) -> list[socket.socket]:
    """Bind one port on every usable address of `host`; "" is all interfaces. Raises OSError."""
    addresses = LOOPBACKS if host == "localhost" else await _addresses_of(host, port)
    # The free port that the first address gets may be taken on the next address.
    for _ in range(0 if port else _ATTEMPTS):
        with contextlib.suppress(OSError):
            return bind_addresses(addresses, port)
    return bind_addresses(addresses, port)


async def _addresses_of(host: str, port: int) -> Sequence[tuple[int, tuple[object, ...]]]:
    loop = asyncio.get_running_loop()
    found = await loop.getaddrinfo(host or None, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    return list(dict.fromkeys((info[0], info[4]) for info in found))


def bind_addresses(addresses: Sequence[tuple[int, tuple[object, ...]]], port: int) -> list[socket.socket]:
    """Bind each (family, socket address) that this machine has. Raises OSError if it has none."""
    sockets: list[socket.socket] = []
    unavailable: list[OSError] = []
    with contextlib.ExitStack() as on_failure:
        for family, address in addresses:
            try:
                sockets.append(on_failure.enter_context(_bind(family, (address[0], port, *address[2:]))))
                port = sockets[0].getsockname()[1]
            except OSError as error:
                if error.errno not in _UNAVAILABLE:
                    raise
                unavailable.append(error)
        on_failure.pop_all()
    if not sockets:
        raise unavailable[0]
    return sockets


def _bind(family: int, address: tuple[object, ...]) -> socket.socket:
    bound = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
    try:
        bound.setblocking(False)
        if family == socket.AF_INET6:
            bound.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        ignore_old_connections(bound)
        bound.bind(address)
        # With SO_REUSEADDR set, Linux lets others bind the same port until this socket listens.
        ignore_old_connections(bound, ignore=False)
    except OSError:
        bound.close()
        raise
    return bound


def start_listening(bound: socket.socket, backlog: int) -> None:
    """Listen on a socket of `bind_host`, even if connections of an earlier process linger on its port."""
    ignore_old_connections(bound)
    bound.listen(backlog)


async def close_server(server: asyncio.Server) -> None:
    """Stop accepting, and close `server` once each accepted connection has reached its protocol.

    `Server.close` alone drops a connection that was accepted in the last pass, and leaves its socket open.
    """
    for listening in server.sockets:
        server.get_loop().remove_reader(listening.fileno())
    try:
        await asyncio.sleep(0)  # asyncio makes the transport
        await asyncio.sleep(0)  # asyncio calls `connection_made`
    finally:
        server.close()
