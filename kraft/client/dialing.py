"""Opens a TCP connection to whichever address of a host name accepts first (RFC 8305).

An event loop tries the addresses one after another, so a machine that is off would use up the whole timeout.
"""

import asyncio
import ipaddress
import socket
from collections.abc import Callable
from typing import Any

HEAD_START = 0.25
"""Seconds that an address has before the next address is tried as well."""
ALL_STARTED_WITHIN = 1.0
"""Seconds until the last address is tried. A name with many addresses gives each a shorter head start."""


async def connect_to_host(
    make: Callable[[], asyncio.BaseProtocol], host: str, port: int
) -> asyncio.Transport:
    """Connect one new protocol, and return its transport. Raises OSError when all addresses have failed."""
    loop = asyncio.get_running_loop()
    found: list[Any] = (
        [] if _is_address(host) else await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    )
    if len(found) == 1 and found[0][0] == socket.AF_INET:
        host, port = found.pop()[4]
    if not found:
        return (await loop.create_connection(make, host, port))[0]
    from aiohappyeyeballs import start_connection  # uvloop lacks asyncio's `happy_eyeballs_delay`

    head_start = min(HEAD_START, ALL_STARTED_WITHIN / len(found))
    connected = await start_connection(found, happy_eyeballs_delay=head_start)
    return (await loop.create_connection(make, sock=connected))[0]


def _is_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True
