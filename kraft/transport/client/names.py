"""Resolves peer host names without a timeout.

A lookup may outlast a connection attempt: glibc waits five seconds for a silent first nameserver. So the
lookup continues, and the next attempt reuses it. Each name has one lookup at a time, in its own thread. The
thread blocks neither other work nor process exit.
"""

from __future__ import annotations

import asyncio
import socket
import threading
import time
from concurrent.futures import Future
from typing import Final, NamedTuple

from aiohttp.abc import AbstractResolver, ResolveResult

FRESH: Final = 2.0
"""Seconds to cache a result; longer than the reconnect backoff."""

_Question = tuple[str, int]
"""Name and address family."""


class _LookUp(NamedTuple):
    addresses: Future[list[tuple[int, str]]]
    ended_at: list[float]
    """The monotonic time, once there is a result."""


_LOOK_UPS: Final[dict[_Question, _LookUp]] = {}


def _addresses(name: str, family: int) -> list[tuple[int, str]]:
    """(address family, address) of a name; raises OSError."""
    found = socket.getaddrinfo(name, None, family, socket.SOCK_STREAM, flags=socket.AI_ADDRCONFIG)
    return [(int(each), _numeric(address)) for each, _, _, _, address in found]


def _numeric(address: tuple[object, ...]) -> str:
    """The numeric address, with the scope that a link-local address needs."""
    host, scope = str(address[0]), address[3] if len(address) > 3 else 0
    return f"{host}%{scope}" if scope and "%" not in host else host


def _look_up(question: _Question) -> _LookUp:
    """Reuse a running or recent lookup of the name, or start a new lookup."""
    now = time.monotonic()
    for other, known in tuple(_LOOK_UPS.items()):
        if known.ended_at and now - known.ended_at[0] > FRESH:
            del _LOOK_UPS[other]
    if question in _LOOK_UPS:
        return _LOOK_UPS[question]
    begun = _LOOK_UPS[question] = _LookUp(Future(), [])
    begun.addresses.set_running_or_notify_cancel()  # waiters can no longer cancel the lookup

    def work() -> None:
        try:
            begun.addresses.set_result(_addresses(*question))
        except Exception as error:  # noqa: BLE001 - the root of the thread; whoever waits gets it
            begun.addresses.set_exception(error)
        begun.ended_at.append(time.monotonic())

    threading.Thread(target=work, name=f"look up {question[0]}", daemon=True).start()
    return begun


class PatientResolver(AbstractResolver):
    """An aiohttp resolver that uses the shared lookups."""

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET
    ) -> list[ResolveResult]:
        """The addresses of a name; raises OSError."""
        found = await asyncio.wrap_future(_look_up((host, int(family))).addresses)
        flags = int(socket.AI_NUMERICHOST | socket.AI_NUMERICSERV)
        return [
            ResolveResult(hostname=host, host=address, port=port, family=each, proto=0, flags=flags)
            for each, address in found
        ]

    async def close(self) -> None:
        """There are no resources to release."""
